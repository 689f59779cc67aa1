package e2e

import (
	"context"
	"iter"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/wal/offline"
)

// overtakenStore answers some requests as a bucket was, and all later ones as it is.
type overtakenStore struct {
	*blobtest.Mem
	was  *blobtest.Mem
	left atomic.Int64
}

func (s *overtakenStore) next() *blobtest.Mem {
	if s.left.Add(-1) >= 0 {
		return s.was
	}
	return s.Mem
}

func (s *overtakenStore) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	return s.next().ReadRange(ctx, key, offset, length)
}

func (s *overtakenStore) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return s.next().List(ctx, prefix, after)
}

func TestCollectionsOvertakeTheVerificationOfACleanedLog(t *testing.T) {
	for name, meanwhile := range map[string]func(w *lossWorld){
		"cleaned again": func(w *lossWorld) { w.put("table", "a=3 b=2") },
		"restarted": func(w *lossWorld) {
			w.restart()
			w.put("table", "a=3 b=2")
		},
		"deleted": func(w *lossWorld) { require.NoError(w, w.node.Client().Delete(w.Context(), "table")) },
	} {
		t.Run(name, func(t *testing.T) {
			inLossWorld(t, -1, func(w *lossWorld) {
				w.create("table", byKey)
				w.put("table", "a=1 b=1 a=2 c=1")
				require.NoError(w, w.gc())
				base := w.ofNewestBase()
				was := w.mem.Clone()
				meanwhile(w)
				for range 3 {
					require.NoError(w, w.gc())
				}
				now := w.mem.Clone()
				require.NotSubset(w, now.Keys(""), base, "the base is collected")

				for requests := int64(0); ; requests++ {
					store := &overtakenStore{Mem: now, was: was}
					store.left.Store(requests)
					r, err := offline.Verify(w.Context(), open(store), offline.VerifyOptions{})
					require.NoError(w, err, "after %d requests", requests)
					require.Empty(w, r.Problems, "after %d requests", requests)
					for _, note := range r.Notes {
						require.Zero(w, note.Log, "after %d requests: %s", requests, note)
					}
					if store.left.Load() >= 0 {
						break
					}
				}
			})
		})
	}
}
