package adopt

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/testcluster/decoder"
	"github.com/wpd-io/wpd/wal/offline"
)

// forkAtEnd forks a log that is detached.
func (w *world) forkAtEnd(source fragment.LogID, name string) fragment.LogID {
	create := fsm.NewCreateLog(name, fsm.LogConfig{EntryBytesMax: 1000}, now()).GetCreateLog()
	id := w.must(fsm.NewForkLog(create, source, w.written[source]+1, now())).Log.ID
	w.written[id] = w.written[source]
	return id
}

// The attach record of the last fork lists no extent of the first log, and not all of the second.
func TestForkWithMoreExtentsThanItsRecordLists(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		oldest, e := w.openChain("n1"), w.openChain("n2")
		var want []string
		grow := func(id fragment.LogID, e fragment.Epoch, extents int) {
			for range extents {
				w.attach(id, e, 1)
				w.detach(id)
				want = append(want, fmt.Sprintf("%d/%d", id, w.written[id]))
			}
		}
		unsaved := w.base
		root := w.create("root", fsm.LogConfig{})
		grow(root, oldest, 2)
		w.save()
		w.attach(root, oldest, 0)
		w.detach(root)
		grow(root, oldest, 1)
		source := w.forkAtEnd(root, "source")
		grow(source, e, fsm.SharedExtentsMax+2)
		fork := w.forkAtEnd(w.forkAtEnd(source, "unwritten"), "fork")
		grow(fork, e, 1)
		live, _ := w.live.Log(fork)

		t.Log("without a node")
		bucket, err := offline.Open(t.Context(), w.bucket, offline.Options{})
		require.NoError(t, err)
		l, err := bucket.Find("fork")
		require.NoError(t, err)
		require.Equal(t, live.Fork, l.Fork)
		var read []string
		for entry, err := range bucket.Read(t.Context(), l, offline.ReadOptions{To: 8}) {
			require.NoError(t, err)
			read = append(read, string(entry.Data))
		}
		require.Equal(t, want[:7], read)

		t.Log("by the second decoder")
		decoded, err := decoder.Read(w.mem.Keys(""), func(key string) ([]byte, error) {
			b, _ := w.mem.Object(key)
			return b, nil
		})
		require.NoError(t, err)
		read = nil
		for _, entry := range decoded[len(decoded)-1].Committed() {
			read = append(read, string(entry.Data))
		}
		require.Equal(t, want, read)

		recoverFork := func(base *fsm.State) (*fsm.Log, []string) {
			w.base = base
			state, report, err := Run(t.Context(), w.preview())
			require.NoError(t, err)
			l, ok := state.Log(fork)
			require.True(t, ok, report.Conflicts)
			return l, report.Conflicts
		}
		for _, base := range []*fsm.State{w.base, unsaved} {
			l, conflicts := recoverFork(base)
			require.Empty(t, conflicts)
			require.Equal(t, live.Fork, l.Fork)
		}
	})
}

func TestUnknownExtentsOfAForkAreLost(t *testing.T) {
	f := foundLog{Log: fsm.Log{ID: 2, Name: "fork", First: 1, Fork: &fragment.Fork{At: fsm.SharedExtentsMax + 10}}}
	for i := range fragment.LSN(fsm.SharedExtentsMax) {
		f.Fork.Shared = append(f.Fork.Shared, fragment.SharedExtent{Log: 1, Attachment: fragment.Attachment(i + 10), First: i + 10, End: i + 11})
	}
	s := newState(t, fsm.FeatureLevel)
	a := &adoption{state: s, in: Input{Base: s}, report: new(Report)}
	a.completeFork(&f)
	require.Equal(t, fragment.SharedExtent{Log: 1, Attachment: 10, First: 1, End: 11}, f.Fork.Shared[0])
	require.Len(t, a.report.Conflicts, 1)
}
