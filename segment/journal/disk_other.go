//go:build !linux

package journal

import (
	"errors"
	"os"
)

func setDirect(*os.File, bool) error { return errors.ErrUnsupported }

func datasync(f *os.File) error { return f.Sync() }
