//go:build !linux

package quorate

import "errors"

// canProveDeath is false because other kernels also refuse connections when a live process's
// backlog is full. The client ignores its session directory, so it never calls the functions below.
const canProveDeath = false

func closeSocket(int) {}

func listenAt(string) (int, error) { return 0, errors.ErrUnsupported }

func identifySocket(string) (fileID, error) { return fileID{}, errors.ErrUnsupported }

func refusesConnections(string) bool { return false }
