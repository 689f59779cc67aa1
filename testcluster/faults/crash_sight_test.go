package faults

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/crash"
)

// TestMissingSyncs: a node that left out a sync would be found out. The recorded
// one does not; it is the disk that is not told of some.
func TestMissingSyncs(t *testing.T) {
	s := seed(t)
	r := record(t, t.TempDir(), s, 1, nil, 0)
	for what, is := range map[string]func(path string) bool{
		"objects, which have no name yet": func(path string) bool { return path == "" },
		"directories of chains":           func(path string) bool { return strings.HasPrefix(path, "./objects/chains") },
		"raft's store":                    func(path string) bool { return path == "./node/raft/raft.db" },
	} {
		t.Run(what, func(t *testing.T) {
			lax := without(r.Recording, is)
			require.Less(t, len(lax.Ops), len(r.Ops))
			for i, p := range points(lax, 0, 100, s) {
				if err := p.try(t, lax, t.TempDir()); err != nil {
					first, _, _ := strings.Cut(err.Error(), "\n")
					t.Logf("found at crash point %d: %s", i+1, first)
					return
				}
			}
			t.Fatal("nobody misses these syncs")
		})
	}
}

// without returns a recording that lacks the syncs of some files.
func without(r *crash.Recording, lacks func(path string) bool) *crash.Recording {
	lax := &crash.Recording{Found: r.Found}
	for i, op := range r.Ops {
		if op.Kind == crash.Sync {
			if d, _ := r.Before(i); lacks(d.Path(op.File)) {
				continue
			}
		}
		lax.Ops = append(lax.Ops, op)
	}
	return lax
}
