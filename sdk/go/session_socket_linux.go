package quorate

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

const canProveDeath = true

func newSocket() (descriptor int, err error) {
	descriptor, err = unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	return descriptor, os.NewSyscallError("socket", err)
}

func closeSocket(descriptor int) { _ = unix.Close(descriptor) }

// listenAt creates a listening socket. We never accept its connections, so it has the smallest
// backlog.
func listenAt(path string) (descriptor int, err error) {
	if descriptor, err = newSocket(); err != nil {
		return 0, err
	}
	if err = unix.Bind(descriptor, &unix.SockaddrUnix{Name: path}); err != nil {
		closeSocket(descriptor)
		return 0, os.NewSyscallError("bind", err)
	}
	if err = unix.Listen(descriptor, 0); err != nil {
		_ = os.Remove(path)
		closeSocket(descriptor)
		return 0, os.NewSyscallError("listen", err)
	}
	return descriptor, nil
}

// identifySocket fails unless path is a socket that belongs to this process's user. It doesn't
// follow symbolic links.
func identifySocket(path string) (fileID, error) {
	var status unix.Stat_t
	if err := unix.Lstat(path, &status); err != nil {
		return fileID{}, os.NewSyscallError("lstat", err)
	}
	if status.Mode&unix.S_IFMT != unix.S_IFSOCK || status.Uid != uint32(os.Geteuid()) {
		return fileID{}, fmt.Errorf("%s is not a socket owned by this user", path)
	}
	return fileID{uint64(status.Dev), status.Ino}, nil
}

// refusesConnections reports whether nothing is listening at path. A live process whose backlog is
// full gives EAGAIN instead.
func refusesConnections(path string) bool {
	descriptor, err := newSocket()
	if err != nil {
		return false
	}
	defer closeSocket(descriptor)
	return unix.Connect(descriptor, &unix.SockaddrUnix{Name: path}) == unix.ECONNREFUSED
}
