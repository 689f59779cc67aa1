// Package errs has the tests of errors that many packages share.
package errs

import (
	"errors"
	"io/fs"

	"github.com/wpd-io/wpd/fragment"
)

// Has reports whether err is, or wraps, an error of type E.
func Has[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// Damaged reports whether err says that an object is missing or corrupt. Any other error of a read
// says nothing about the object.
func Damaged(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fragment.ErrCorrupt)
}
