//go:build !linux

package quoratetest

import "os/exec"

// endWithParent does nothing, because only Linux can tie a child to its parent.
func endWithParent(*exec.Cmd) {}
