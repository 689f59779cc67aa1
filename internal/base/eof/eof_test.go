package eof

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHide(t *testing.T) {
	for _, err := range []error{nil, io.EOF, fs.ErrNotExist} {
		require.Equal(t, err, Hide(err))
	}
	cause := errors.New("unavailable")
	failure := fmt.Errorf("%w: %w", cause, &fs.PathError{Op: "read", Path: "a", Err: io.EOF})
	err := fmt.Errorf("outer: %w", Hide(failure))
	require.NotErrorIs(t, err, io.EOF)
	require.ErrorIs(t, err, cause)
	require.ErrorAs(t, err, new(*fs.PathError))
	require.EqualError(t, err, "outer: unavailable: read a: EOF")
}
