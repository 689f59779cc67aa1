package pgcmd

import (
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/tools/postgres"
)

func targetOf(t *testing.T, flags string) (postgres.Target, error) {
	cmd := newPGRestoreCommand()
	cmd.SetErr(io.Discard)
	require.NoError(t, cmd.ParseFlags(strings.Fields(flags)))
	return pgTarget(cmd)
}

func TestTarget(t *testing.T) {
	longest := strings.Repeat("x", 63)
	for flags, want := range map[string]postgres.Target{
		"":                                   {},
		"--target-time=2030-01-31T12:00:00Z": {Time: time.Date(2030, 1, 31, 12, 0, 0, 0, time.UTC)},
		"--target-lsn=1/A":                   {Position: 1<<32 + 10},
		"--target-lsn=0/0":                   {Position: 1}, // 0 would recover everything
		"--target-name=" + longest:           {Name: longest},
		"--target-immediate":                 {Immediate: true},
		"--target-immediate=false --target-xid=3": {XID: 3},
	} {
		got, err := targetOf(t, flags)
		require.NoError(t, err, flags)
		require.Equal(t, want, got, flags)
	}
	for flags, says := range map[string]string{
		"--target-lsn=1/A --target-xid=3": "exclude each other",
		"--target-time=soon":              "--target-time: want a time",
		"--target-lsn=17":                 "--target-lsn: ",
		"--target-name=":                  "has 0 bytes",
		"--target-name=x" + longest:       "has 64 bytes",
		"--target-xid=2":                  "no transaction's ID",
		"--target-xid=4294967296":         "no transaction's ID", // epoch 1, ID 0
	} {
		_, err := targetOf(t, flags)
		require.ErrorContains(t, err, says, flags)
	}
}

func TestTablespaceMap(t *testing.T) {
	mapOf := func(pairs ...string) (postgres.TablespaceMap, error) {
		cmd := &cobra.Command{}
		result := addTablespaceMapFlag(cmd)
		for _, pair := range pairs {
			require.NoError(t, cmd.Flags().Set("tablespace-map", pair))
		}
		return result()
	}
	root := t.TempDir()
	a, b, c := filepath.Join(root, "a"), filepath.Join(root, "b"), filepath.Join(root, "c")
	relative, err := filepath.Abs("new")
	require.NoError(t, err)

	got, err := mapOf(a+"/=new", b+`\=1=`+c+`\=2`)
	require.NoError(t, err)
	require.Equal(t, postgres.TablespaceMap{a: relative, b + "=1": c + "=2"}, got)

	for _, pair := range []string{a, a + "=", "old=" + b, a + "=" + b + "=" + c} {
		_, err := mapOf(pair)
		require.ErrorContains(t, err, "want OLD=NEW", pair)
	}
	for _, second := range []string{a + "=" + b, b + "=" + c} {
		_, err := mapOf(a+"="+c, second)
		require.ErrorContains(t, err, "repeats a directory", second)
	}
}
