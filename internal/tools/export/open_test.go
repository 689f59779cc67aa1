package export

import (
	"context"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

var errDenied = fs.ErrPermission

// deniedLog tells its bounds, but refuses every read.
type deniedLog struct{ *fakeLog }

func (deniedLog) Read(context.Context, Range) iter.Seq2[wpd.Entry, error] {
	return func(yield func(wpd.Entry, error) bool) { yield(wpd.Entry{}, errDenied) }
}

func (deniedLog) Incarnation(context.Context) (uint64, error) { return 0, errDenied }

func (deniedLog) Partitions(context.Context) (int, error) { return 2, nil }

func (l deniedLog) Partition(_ context.Context, partition int) (Source, wpd.LSN, error) {
	if partition == 0 {
		return deniedLog{logOf()}, 0, nil
	}
	return l, 0, nil
}

func TestDeniedExportLeavesNothing(t *testing.T) {
	w := newWorld(t, logOf("a"))
	denied := deniedLog{w.log}
	c := Config{Identity: Identity{"c1", "secret", 1}, Source: denied, To: w.store}
	require.ErrorIs(t, New(c).Pass(t.Context()), errDenied)
	require.ErrorIs(t, NewTopic(c, denied).Pass(t.Context()), errDenied)
	c.Source = deniedLog{logOf()}
	require.ErrorIs(t, New(c).Pass(t.Context()), errDenied, "an empty log")
	for key, err := range w.store.List(t.Context(), "", "") {
		require.NoError(t, err)
		t.Errorf("the destination has %s", key)
	}
	require.EqualValues(t, 1, w.run(Config{}).Entries, "another log can take the destination")
}

func TestNoExportBeginsInsideAnother(t *testing.T) {
	root := t.TempDir()
	for _, dir := range []string{"topic", "topic/old"} {
		manifest := filepath.Join(root, dir, manifestKey)
		require.NoError(t, os.MkdirAll(filepath.Dir(manifest), 0o700))
		require.NoError(t, os.WriteFile(manifest, []byte("{}"), 0o600))
	}
	open := func(to string) error {
		store, err := Open(t.Context(), "file://"+filepath.ToSlash(root)+to, "c1", nil)
		if err != nil {
			return err
		}
		return store.Close()
	}
	for _, to := range []string{"/topic/log", "/topic/part=0/log", "/topic?prefix=log/"} {
		require.ErrorIs(t, open(to), ErrConflict, to)
	}
	require.NoDirExists(t, filepath.Join(root, "topic", "log"))
	for _, to := range []string{"/topic", "/topic/old", "/topic-2"} {
		require.NoError(t, open(to), to)
	}
}
