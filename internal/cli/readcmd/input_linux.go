package readcmd

import (
	"os"

	"golang.org/x/sys/unix"
)

// memoryFile returns an empty file without a name. It needs no directory that can be written.
func memoryFile() (*os.File, error) {
	const name = "wpd-entry"
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), name), nil
}
