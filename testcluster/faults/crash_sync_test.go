package faults

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/crash"
	"github.com/wpd-io/wpd/testcluster/figures"
)

// TestFailedSyncs lets one sync of a node's life fail, each in turn, as a disk that
// forgets what it could not write: the file is never synced again, which the kernel
// might call good, and nothing is acknowledged that rests on it.
func TestFailedSyncs(t *testing.T) {
	s := seed(t)
	syncs := 0
	for _, op := range record(t, t.TempDir(), s, 1, nil, 0).Ops {
		if op.Kind == crash.Sync {
			syncs++
		}
	}
	require.Greater(t, syncs, 50)
	step := figures.Scale(syncs/6, 5)
	struck := 0
	for k := 1 + int(s%uint64(step)); k <= syncs; k += step {
		r := record(t, t.TempDir(), s, 1, nil, k)
		at, again := 0, false
		for i, op := range r.Ops {
			if op.Kind == crash.SyncFails {
				at, struck = i, struck+1
			}
			again = again || at > 0 && i > at && op.Kind == crash.Sync && op.File == r.Ops[at].File
		}
		d, _ := r.Before(len(r.Ops))
		where := d.Path(r.Ops[at].File)
		require.False(t, again, "sync %d, of %q, failed, and was tried again", k, where)
		p := point{op: len(r.Ops), seed: s} // nothing unsynced is left
		if err := p.try(t, r.Recording, t.TempDir()); err != nil {
			t.Fatalf("sync %d, of %q, failed: %v\n%s", k, where, err, r.tell(p))
		}
	}
	require.GreaterOrEqual(t, struck, 5)
}
