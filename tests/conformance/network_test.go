package conformance

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// Members listen for peers on 127.0.0.1 but advertise this host, where our proxies listen on the
// same ports.
const proxyHost = "127.0.0.2"

// A network carries all traffic between members, so that it can partition them without root. Like
// the one in tests/process, it holds bytes back instead of closing connections, which is how packet
// loss looks to an application. Clients can still reach every member.
type network struct {
	mutex     sync.Mutex
	partition *partition
}

type partition struct {
	isolated *member
	pid      int
	healed   chan struct{}
}

func startNetwork(t *testing.T, members []*member) *network {
	n := &network{}
	t.Cleanup(n.heal)
	for _, m := range members {
		address, err := url.Parse(m.url)
		require.NoError(t, err)
		clientPort, err := strconv.Atoi(address.Port())
		require.NoError(t, err)
		port := strconv.Itoa(clientPort + 1)
		listener, err := net.Listen("tcp4", net.JoinHostPort(proxyHost, port))
		require.NoError(t, err)
		t.Cleanup(func() { listener.Close() })
		go func() {
			for {
				caller, err := listener.Accept()
				if err != nil {
					return
				}
				go n.connect(caller, m, net.JoinHostPort(address.Hostname(), port))
			}
		}()
	}
	return n
}

// isolate cuts a member off from its peers in both directions.
func (n *network) isolate(m *member, pid int) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	n.partition = &partition{m, pid, make(chan struct{})}
}

func (n *network) heal() {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if n.partition != nil {
		close(n.partition.healed)
		n.partition = nil
	}
}

func (n *network) currentPartition() *partition {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	return n.partition
}

func (n *network) connect(caller net.Conn, target *member, address string) {
	callee, err := net.Dial("tcp4", address)
	if err != nil {
		caller.Close()
		return
	}
	forward := func(from, to net.Conn) {
		defer to.Close()
		var checked *partition
		buffer := make([]byte, 32<<10)
		for {
			count, err := from.Read(buffer)
			if p := n.currentPartition(); p != nil && p != checked {
				checked = p
				if p.isolated == target || dialedBy(p.pid, caller) {
					<-p.healed
				}
			}
			if _, writeErr := to.Write(buffer[:count]); err != nil || writeErr != nil {
				return
			}
		}
	}
	go forward(caller, callee)
	forward(callee, caller)
}

// dialedBy reports whether the process owns the other end of a connection that we accepted.
func dialedBy(pid int, connection net.Conn) bool {
	hexPort := func(address net.Addr) string {
		return fmt.Sprintf(":%04X", address.(*net.TCPAddr).Port)
	}
	owned := map[string]bool{}
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, descriptor := range descriptors {
		target, _ := os.Readlink(descriptor)
		owned[target] = true
	}
	source, destination := hexPort(connection.RemoteAddr()), hexPort(connection.LocalAddr())
	table, _ := os.ReadFile("/proc/net/tcp")
	for line := range strings.Lines(string(table)) {
		// Columns 1, 2, and 9 are the local address, the remote address, and the inode.
		columns := strings.Fields(line)
		if strings.HasSuffix(columns[1], source) && strings.HasSuffix(columns[2], destination) &&
			owned["socket:["+columns[9]+"]"] {
			return true
		}
	}
	return false
}
