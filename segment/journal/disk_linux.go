package journal

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

func setDirect(f *os.File, on bool) error {
	flags := 0 // the file has no other flag that F_SETFL changes
	if on {
		flags = unix.O_DIRECT
	}
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETFL, flags)
	return err
}

func datasync(f *os.File) error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if err == nil {
			return nil
		}
		if !errors.Is(err, unix.EINTR) {
			return &os.PathError{Op: "fdatasync", Path: f.Name(), Err: err}
		}
	}
}
