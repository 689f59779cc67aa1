package api_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

func TestCheckPrefixAgreesWithNames(t *testing.T) {
	for _, name := range []string{"account/eu-1", "A_z.9/..b/.c", "clicks~0", "a/b~1023", strings.Repeat("x", fsm.NameBytesMax)} {
		require.NoError(t, fsm.CheckLogName(name))
		for end := range len(name) + 1 {
			require.NoError(t, api.CheckPrefix(name[:end]))
		}
	}
	for _, prefix := range []string{
		"account/*", "/", "a//", "./", "a/../", "a b", "a\n", "é", "\xff", "~", "a/~", "a~b", "a~01", "a~1/", strings.Repeat("x", fsm.NameBytesMax+1),
	} {
		require.Error(t, fsm.CheckLogName(prefix))
		require.Error(t, fsm.CheckLogName(prefix+"0"))
		require.ErrorIs(t, api.CheckPrefix(prefix), api.ErrInvalid, prefix)
	}
}
