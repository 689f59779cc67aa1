package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// The bucket and the data directory go back to a disk snapshot. The copy has compacted the
// fragment that the source replaces with a seal, and the Raft index passes the copy's again.
func TestRolledBackClusterIsRefused(t *testing.T) {
	for _, loseCheckpoint := range []bool{false, true} {
		t.Run(fmt.Sprint("loseCheckpoint=", loseCheckpoint), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newBackupWorld(t)
				w.append("a", 1)
				w.backUp()
				bucket, dir := w.source.Clone(), filepath.Join(t.TempDir(), "node")
				require.NoError(t, os.CopyFS(dir, os.DirFS(w.home.Dir)))
				w.append("a", 4)
				w.collect()
				w.backUp()
				good := w.backUp()

				w.proc.Crash()
				w.source, w.home.Raw, w.home.Dir = bucket, bucket, dir
				w.start()
				for i := range 40 {
					w.log(fmt.Sprint("other", i))
				}
				target := w.target.Clone()
				if loseCheckpoint {
					for _, key := range target.Keys("checkpoint-parts/") {
						target.Lose(key)
					}
				}
				before := objects(target)
				_, err := w.try(target)
				require.ErrorIs(t, err, api.ErrInvalid)
				require.ErrorContains(t, err, "rolled back")
				require.Equal(t, before, objects(target))
				requireRestores(t, w.target, good.Logs)
			})
		})
	}
}

// A chain that is sealed exactly where its copy ends has lost nothing.
func TestSealAtTheEndOfTheCopyIsNoRollback(t *testing.T) {
	for _, inTail := range []bool{false, true} {
		for _, killed := range []bool{false, true} {
			t.Run(fmt.Sprintf("inTail=%t,killed=%t", inTail, killed), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					w := newBackupWorld(t)
					w.append("a", 2)
					if inTail {
						w.appendTail("a", 2)
					}
					w.backUp()
					if killed {
						w.proc.Crash()
						w.start()
					} else {
						w.restart()
					}
					w.append("a", 1)
					w.backUp()
					requireRestores(t, w.target, w.backUp().Logs) // this run finds the seal in the copy too
				})
			})
		}
	}
}

func TestLostCheckpointOfTheCopyIsReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 3)
		w.backUp()
		all, err := checkpoint.List(t.Context(), open(w.target))
		require.NoError(t, err)
		require.Len(t, all, 1)
		parts := w.target.Keys("checkpoint-parts/")
		require.True(t, w.target.Lose(parts[0]))
		w.append("a", 3)
		require.True(t, w.backUp().Rechecked)
		w.append("a", 3)
		requireRestores(t, w.target, w.backUp().Logs)
	})
}
