package e2e

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
)

// stateKeys returns the keys of both copies of every state part.
func (w *indexWorld) stateKeys() (keys []string) {
	for _, root := range w.roots() {
		for _, part := range root.StateParts() {
			both := part.ID.Keys(root.Epoch)
			keys = append(keys, both[:]...)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func TestCompactionRebuildsLostStateParts(t *testing.T) {
	for _, sealed := range []bool{true, false} {
		t.Run(fmt.Sprint("sealed=", sealed), func(t *testing.T) {
			inIndexWorld(t, 1, tiny, cutOften, func(w *indexWorld) {
				w.round(8)
				if sealed {
					w.Stop(0)
					w.Start(0)
				}
				lost := w.stateKeys()
				require.NotEmpty(w, lost)
				for _, key := range lost {
					require.True(w, w.mem.Lose(key))
				}
				require.Contains(w, w.problems(w.bucket())[0].Detail, "both copies of this index part are lost")

				w.gc()
				require.Empty(w, w.mem.Keys(fragment.ChainKey(1, 2)), "a fragment that was compacted")
				if !sealed { // the writer's next cuts share the parts too
					w.append("log0", "a")
					w.gc()
				}
				require.Empty(w, w.problems(w.bucket()))
				w.backup(blobtest.NewMem())
				w.restart()
				w.requireWhole()
			})
		})
	}
}

func TestDamagedStatePartKeepsItsFragments(t *testing.T) {
	inIndexWorld(t, 1, tiny, nil, func(w *indexWorld) {
		w.round(8)
		w.Stop(0)
		w.Start(0)
		damaged := w.stateKeys()[:2]
		for _, key := range damaged {
			w.mem.Put(key, []byte("damaged"))
		}
		fragments := w.mem.Keys(fragment.ChainPrefix(1))
		report, err := w.client().RunGC(w.Context())
		require.Contains(w, fmt.Sprint(report, err), "delete a damaged copy")
		require.Equal(w, fragments, w.mem.Keys(fragment.ChainPrefix(1)))

		require.True(w, w.mem.Lose(damaged[0]))
		w.gc()
		require.Less(w, len(w.mem.Keys(fragment.ChainPrefix(1))), len(fragments))
		w.restart()
		w.requireWhole()
	})
}
