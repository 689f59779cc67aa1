package errs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestHasLooksThroughWrappers(t *testing.T) {
	wrapped := fmt.Errorf("open: %w", errors.Join(context.Canceled, &fs.PathError{Err: fs.ErrClosed}))
	require.True(t, Has[*fs.PathError](wrapped))
	require.False(t, Has[*fragment.CorruptError](wrapped))
	require.False(t, Has[*fs.PathError](nil))
}

func TestAFailedReadIsNoDamage(t *testing.T) {
	_, corrupt := fragment.Decode([]byte("not an object"))
	for _, err := range []error{corrupt, fs.ErrNotExist} {
		require.True(t, Damaged(fmt.Errorf("read: %w", err)), "%v", err)
	}
	for _, err := range []error{nil, fs.ErrPermission, context.DeadlineExceeded} {
		require.False(t, Damaged(err), "%v", err)
	}
}

func TestObjectNamesTheKeyOnce(t *testing.T) {
	for cause, want := range map[string]string{
		"timeout":             "read a/1: timeout",
		"read a/1: timeout":   "read a/1: timeout",
		"read a/10: timeout":  "read a/1: read a/10: timeout",
		"create a/1: timeout": "read a/1: create a/1: timeout",
	} {
		ofStore := errors.New(cause)
		err := Object("read", "a/1", ofStore)
		require.EqualError(t, err, want)
		require.ErrorIs(t, err, ofStore)
	}
}
