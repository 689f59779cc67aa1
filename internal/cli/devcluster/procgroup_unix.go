//go:build unix

package devcluster

import "syscall"

// ownGroup puts a process where a Ctrl-C does not reach it.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
