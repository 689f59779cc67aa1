// Package eof keeps a broken connection from passing for the end of a stream.
package eof

import (
	"errors"
	"io"
)

// Hide returns a failure that matches all that err does, except io.EOF. A closed connection often wraps
// io.EOF, and a caller that reads a stream would take it for the stream's end. io.EOF itself stays as it is.
func Hide(err error) error {
	if err == io.EOF || !errors.Is(err, io.EOF) {
		return err
	}
	return &hidden{err}
}

// hidden has no Unwrap, which would lead errors.Is to io.EOF.
type hidden struct{ err error }

func (e *hidden) Error() string        { return e.err.Error() }
func (e *hidden) Is(target error) bool { return target != io.EOF && errors.Is(e.err, target) }
func (e *hidden) As(target any) bool   { return errors.As(e.err, target) }
