package fsm

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// manyLogs returns n logs with one extent each. Their names are in no order, as those of users or conversations are.
func manyLogs(t require.TestingT, n int) *State {
	s := New()
	mustApply(t, s, NewInitCluster(fragment.ClusterID{15: 7}, FeatureLevel))
	s.highestEpoch = 1
	s.highestLog = fragment.LogID(n)
	s.highestAttachment = fragment.Attachment(n)
	s.putChain(&Chain{
		Epoch: 1, Node: "a", Boot: 1, Incarnation: 1, Window: 8, Kind: KindObjects,
		State: ChainSealed, Seal: Seal{At: 2, Index: fragment.IndexRef{Key: "index", Size: 1}},
	})
	rnd := rand.New(rand.NewPCG(1, 2))
	for id := 1; id <= n; id++ {
		a := fragment.Attachment(id)
		s.putLog(&Log{
			ID: fragment.LogID(id), Name: fmt.Sprintf("users/%016x", rnd.Uint64()), Creator: "the-application",
			Config: LogConfig{EntryBytesMax: 1 << 20}, ConfigVersion: 1, Created: 1 << 50,
			First: 1, Attachment: a, Extents: []Extent{{Epoch: 1, Attachment: a, First: 1}},
		})
	}
	return s
}

func TestSnapshotsAllocateLittleForEachLog(t *testing.T) {
	const logs = 2000
	s := manyLogs(t, logs)
	snapshot := snapshotOf(t, s)
	forEachLog := func(f func() error) float64 {
		return testing.AllocsPerRun(2, func() { require.NoError(t, f()) }) / logs
	}
	assert.Less(t, forEachLog(func() error { return s.Snapshot(io.Discard) }), 0.5)
	assert.Less(t, forEachLog(s.Check), 0.5)
	assert.Less(t, forEachLog(func() error {
		_, err := Restore(bytes.NewReader(snapshot), nil)
		return err
	}), 6.0)
}

func TestRestoreSharedSharesOnlyEqualLogs(t *testing.T) {
	s := manyLogs(t, 100)
	known := s.Freeze().Copy()
	mustApply(t, s, NewTrim(7, 2, 2))
	snapshot := snapshotOf(t, s)
	restored, err := Restore(bytes.NewReader(snapshot), known)
	require.NoError(t, err)
	require.NoError(t, restored.Check())
	require.Equal(t, snapshot, snapshotOf(t, restored))
	for l := range restored.Logs("") {
		old, _ := known.Log(l.ID)
		require.Equal(t, l.ID != 7, l == old, "log %d", l.ID)
	}
}

func TestCopiesOfFrozenAreIndependent(t *testing.T) {
	s := manyLogs(t, 100)
	before := snapshotOf(t, s)
	frozen := s.Freeze()
	var wg sync.WaitGroup
	for id := range fragment.LogID(4) {
		wg.Go(func() {
			copied := frozen.Copy()
			r, err := copied.Apply(copied.AppliedIndex()+1, NewTrim(id+1, 2, 2))
			assert.NoError(t, err)
			assert.NoError(t, r.Err)
			assert.NoError(t, copied.Check())
		})
	}
	wg.Wait()
	require.Equal(t, before, snapshotOf(t, frozen.Copy()))
	require.Equal(t, before, snapshotOf(t, s))
}

func TestRestoreRefusesUnknownPartsOfALog(t *testing.T) {
	unknown := protowire.AppendVarint(protowire.AppendTag(nil, 999, protowire.VarintType), 1)
	for name, part := range map[string]func(log, extent *fsmpb.Record) proto.Message{
		"record": func(log, _ *fsmpb.Record) proto.Message { return log },
		"log":    func(log, _ *fsmpb.Record) proto.Message { return log.GetLog() },
		"config": func(log, _ *fsmpb.Record) proto.Message { return log.GetLog().GetConfig() },
		"extent": func(_, extent *fsmpb.Record) proto.Message { return extent.GetExtent() },
	} {
		records := recordsOf(manyLogs(t, 2))
		last := records[len(records)-2:]
		part(last[0], last[1]).ProtoReflect().SetUnknown(unknown)
		_, err := Restore(bytes.NewReader(framed(t, records...)), nil)
		require.ErrorContains(t, err, "unknown parts", name)
	}
}

// BenchmarkMillionLogs measures what a checkpoint and a start spend on the metadata.
func BenchmarkMillionLogs(b *testing.B) {
	const logs = 1_000_000
	snapshot := snapshotOf(b, manyLogs(b, logs))
	before := heapBytes()
	s, err := Restore(bytes.NewReader(snapshot), nil)
	require.NoError(b, err)
	held := heapBytes() - before
	run := func(name string, f func() error) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				require.NoError(b, f())
			}
			b.ReportMetric(float64(len(snapshot))/logs, "snapshot-B/log")
			b.ReportMetric(float64(held)/logs, "heap-B/log")
		})
	}
	restore := func(known *State) error {
		_, err := Restore(bytes.NewReader(snapshot), known)
		return err
	}
	run("WriteTo", func() error { return s.Snapshot(io.Discard) })
	run("Check", s.Check)
	run("Restore", func() error { return restore(nil) })
	run("RestoreShared", func() error { return restore(s) })
}
