// Package errs tests and wraps errors in the ways that many packages share.
package errs

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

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

// Object puts an operation and its key before the error of a store, as in "read KEY: ", unless the store has done so.
func Object(op, key string, err error) error {
	if strings.HasPrefix(err.Error(), op+" "+key+": ") {
		return err
	}
	return fmt.Errorf("%s %s: %w", op, key, err)
}
