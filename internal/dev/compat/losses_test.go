package compat_test

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

// unreadable returns the losses that a reader meets. A cleaning has dropped those of a compacted log.
func unreadable(l *compat.Log) []api.LostRange {
	if l.Config.Compaction.Enabled {
		return nil
	}
	return l.AcceptedLosses
}

// requireEarlierBase requires that the base of "damaged-table" in a snapshot of the metadata names the base that it replaced.
func requireEarlierBase(t *testing.T, file string) {
	t.Helper()
	b, err := os.ReadFile(file)
	require.NoError(t, err)
	state, err := fsm.Restore(bytes.NewReader(b), nil)
	require.NoError(t, err)
	table, ok := state.LogByName("damaged-table")
	require.True(t, ok)
	base, ok := state.Log(table.Base.ID())
	require.True(t, ok)
	earlier := visibility.EarlierBase(base.Config.Attributes)
	require.NotNil(t, earlier)
	require.Equal(t, table.Base.To-3, earlier.To, "one batch came between the cleanings")
}

// createToDamage creates a log with three batches, in fragments that no other log shares.
func (r *recorder) createToDamage(name string, config wpd.LogConfig) {
	config.Dedicated = true
	r.create(name, config)
	r.append(name, 3, "")
}

// acceptLoss deletes the fragment with the second batch of createToDamage, and accepts that. The log's node must have restarted since.
func (r *recorder) acceptLoss(name string) {
	r.append(name, 1, "") // it waits for the seal of the earlier chain
	l := r.logs[name]
	loss := api.LostRange{From: 4, To: 7}
	for _, path := range glob(r.t, "bucket", "chains/*/*") {
		b, err := os.ReadFile(path)
		require.NoError(r.t, err)
		object, err := fragment.Decode(b)
		require.NoError(r.t, err, path)
		if slices.ContainsFunc(object.Directory.Slices, func(s fragment.Slice) bool { return s.Log == l.ID && s.First == loss.From }) {
			require.NoError(r.t, os.Remove(path))
			r.wpd(r.t, "cluster", "accept-loss", fmt.Sprint(uint64(object.Head.Epoch)), "--yes")
		}
	}
	l.Entries = slices.Delete(l.Entries, int(loss.From-1), int(loss.To-1))
	l.Skipped = uint64(loss.To - loss.From)
	l.AcceptedLosses = []api.LostRange{loss}
	require.Equal(r.t, l.AcceptedLosses, r.info(name).AcceptedLosses)
}
