package quoratetest

import (
	"os/exec"
	"syscall"
)

// endWithParent covers a panic or a timeout of the tests, after which no cleanup runs.
func endWithParent(process *exec.Cmd) {
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
