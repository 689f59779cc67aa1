package topicfork_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/service/topicfork"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
	"github.com/wpd-io/wpd/wal/txn"
)

// world has the topic "source" in the real metadata, with its records in memory, on fake time.
type world struct {
	*testing.T
	service    *topicfork.Service
	source     *topics.Topic
	partitions []*partition
	groups     map[string]*logv1.Group

	pauses, checkpoints int
	paused              bool
	commits             uint64 // the coordinator's progress
	// These run before commits are paused, before they resume, and before the fork is proposed.
	beforePause, beforeResume, beforeFork func()

	mu    sync.Mutex
	state *fsm.State
}

// partition has one record or marker in each batch.
type partition struct {
	batches  []fragment.Batch
	open     map[txn.ID]fragment.Micros // when each began here
	skew     time.Duration              // of its writer's clock
	uploaded fragment.LSN               // the highest LSN whose upload was asked for
	err      error                      // of each Tail
}

func (p *partition) tail() fragment.LSN   { return fragment.LSN(len(p.batches) + 1) }
func (p *partition) now() fragment.Micros { return fragment.Micros(time.Now().Add(p.skew).UnixMicro()) }

func inWorld(t *testing.T, partitions int, script func(w *world)) {
	bubble.Test(t, func(t *testing.T) {
		nothing := func() {}
		w := &world{T: t, state: fsm.New(), groups: map[string]*logv1.Group{}, beforePause: nothing, beforeResume: nothing, beforeFork: nothing}
		w.service = &topicfork.Service{
			View: w.view, Logs: fakeLogs{w: w}, Topics: fakeAdmin{w: w}, Forker: fakeForker{w: w}, Groups: fakeGroups{w: w}, Pause: w.pause,
			Checkpoint: func(context.Context) error {
				w.checkpoints++
				return nil
			},
		}
		w.do(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
		w.do(fsm.NewRegisterBoot(fsm.Node{Identity: "n", Name: "n", Boot: 1, Feature: fsm.FeatureLevel}))
		w.do(fsm.NewGrantChain("n", 1, fsm.Grant{Window: 1}))
		w.do(newTopic("source", partitions))
		w.source = w.topic("source")
		for _, p := range w.source.Partitions {
			w.do(fsm.NewAttach(p.Log, 1, 1, 0, false))
			w.partitions = append(w.partitions, &partition{open: map[txn.ID]fragment.Micros{}})
		}
		script(w)
	})
}

func newTopic(name string, partitions int) *fsmpb.Command {
	return fsm.NewCreateTopic(name, fsm.LogConfig{
		EntryBytesMax: 1, Journal: true, Compaction: fragment.Compaction{Enabled: true}, Topic: fragment.Topic{Partitions: uint32(partitions)},
	}, 1, "")
}

func (w *world) view(f func(*fsm.State)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(w.state)
}

func (w *world) apply(c *fsmpb.Command) (fsm.Result, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r, err := w.state.Apply(w.state.AppliedIndex()+1, c)
	return r, cmp.Or(err, r.Err)
}

func (w *world) do(c *fsmpb.Command) *fsm.Log {
	w.Helper()
	r, err := w.apply(c)
	require.NoError(w, err)
	return r.Log
}

func (w *world) log(id fragment.LogID) (l *fsm.Log) {
	w.view(func(m *fsm.State) { l, _ = m.Log(id) })
	return l
}

// topic returns nil if there is none of that name.
func (w *world) topic(name string) (t *topics.Topic) {
	w.view(func(m *fsm.State) {
		first, ok := m.Partition(name, 0)
		if !ok {
			return
		}
		t = &topics.Topic{Name: name, Log: name, Version: first.ConfigVersion}
		if first.Fork != nil {
			t.Origin.Log = first.Fork.Ancestors[0].Log
			t.Origin.Name, _ = fsm.SplitPartition(first.Fork.Ancestors[0].Name)
		}
		for n := range first.Partitions() {
			l, _ := m.Partition(name, n)
			t.Partitions = append(t.Partitions, topics.Partition{Log: l.ID, Name: l.Name})
		}
	})
	return t
}

// partitionOf returns the records of a partition of the source, which those of a fork share.
func (w *world) partitionOf(id fragment.LogID) *partition {
	_, n := fsm.SplitPartition(w.log(id).Name)
	return w.partitions[n]
}

func (w *world) store(n int, b fragment.Batch) {
	p := w.partitions[n]
	b.Stamp(fragment.Stamp{Log: w.source.Partitions[n].Log, From: p.tail(), Time: p.now()})
	p.batches = append(p.batches, b)
}

// record appends a record to each of the given partitions.
func (w *world) record(partitions ...int) {
	for _, n := range partitions {
		var b fragment.BatchBuilder
		require.NoError(w, b.Add(nil, nil))
		w.store(n, b.Finish(fragment.BatchMeta{}))
	}
}

// begin appends the first record of a producer's transaction to each of the given partitions.
func (w *world) begin(producer int64, partitions ...int) {
	for _, n := range partitions {
		w.partitions[n].open[txn.ID{Producer: producer}] = w.partitions[n].now()
		w.record(n)
	}
}

// mark appends the marker of a producer's transaction to each of the given partitions.
func (w *world) mark(producer int64, commit bool, partitions ...int) {
	id := txn.ID{Producer: producer}
	for _, n := range partitions {
		p := w.partitions[n]
		info := txn.MarkerInfo{ID: id, Began: p.open[id], StableTime: p.now()}
		delete(p.open, id)
		for _, began := range p.open {
			info.StableTime = min(info.StableTime, began)
		}
		w.store(n, info.Marker(1, commit, 0))
	}
}

// clean gives a partition a base that ends at its tail.
func (w *world) clean(n int) {
	l, p := w.log(w.source.Partitions[n].Log), w.partitions[n]
	stored := w.do(fsm.NewCreateInternalLog(fsm.BaseName(l.ID, uint64(p.tail())), fsm.LogConfig{EntryBytesMax: 1}, 1))
	w.do(fsm.NewSetBase(l, fragment.Base{
		Log: stored.ID, Directory: 2, Tail: 3, From: 1, Start: 1, To: p.tail(), Appended: p.batches[len(p.batches)-1].Time(),
	}))
}

// moment returns a time that lies far from those of all records.
func moment() *int64 {
	time.Sleep(time.Minute)
	defer time.Sleep(time.Minute)
	return proto.Int64(time.Now().UnixMicro())
}

// try forks the source into the topic "fork".
func (w *world) try(r *logv1.ForkTopicRequest) (*logv1.ForkTopicResponse, error) {
	_, answer, err := w.service.Fork(w.Context(), w.source, "fork", r)
	require.False(w, w.paused, "commits are still paused")
	return answer, err
}

// fork must succeed, with the given end offsets. It returns the answer.
func (w *world) fork(r *logv1.ForkTopicRequest, ends ...uint64) *logv1.ForkTopicResponse {
	w.Helper()
	answer, err := w.try(r)
	require.NoError(w, err)
	require.Equal(w, ends, answer.EndOffsets)
	return answer
}

// refused must fail, and create nothing.
func (w *world) refused(r *logv1.ForkTopicRequest) error {
	w.Helper()
	_, err := w.try(r)
	require.Error(w, err)
	require.Nil(w, w.topic("fork"))
	return err
}

func (w *world) pause(_ context.Context, _ uint64, resume bool) ([]uint64, error) {
	if resume {
		w.beforeResume()
	} else {
		w.beforePause()
		w.pauses++
	}
	w.paused = !resume
	return []uint64{w.commits}, nil
}

type fakeLogs struct {
	logservice.Logs
	w *world
}

func (f fakeLogs) Tail(_ context.Context, id fragment.LogID, level api.Level) (fragment.LSN, time.Duration, error) {
	p := f.w.partitionOf(id)
	if level.Uploaded {
		p.uploaded = max(p.uploaded, level.AtLeast)
	} else if !level.Linearizable {
		return 1, 0, nil // this node lags
	}
	return p.tail(), 0, p.err
}

func (f fakeLogs) Read(_ context.Context, r api.ReadRequest) (api.Stream, error) {
	s := &fakeStream{batches: f.w.partitionOf(r.Log).batches, at: fragment.LSN(r.Value), to: r.To}
	if r.From == api.FromTime {
		i, _ := slices.BinarySearchFunc(s.batches, r.Time, func(b fragment.Batch, t fragment.Micros) int { return cmp.Compare(b.Time(), t) })
		s.at = fragment.LSN(i + 1)
	} else if first := f.w.log(r.Log).First; s.at < first {
		return nil, &api.TrimmedError{LSN: s.at, First: first}
	}
	return s, nil
}

type fakeStream struct {
	api.Stream
	batches []fragment.Batch
	at, to  fragment.LSN
}

func (s *fakeStream) Position() fragment.LSN { return s.at }
func (s *fakeStream) Close() error           { return nil }

func (s *fakeStream) Next(context.Context) (api.Chunk, error) {
	if s.at >= s.to {
		return api.Chunk{}, io.EOF
	}
	chunk := api.Chunk{Batches: s.batches[s.at-1 : s.at], From: s.at, To: s.at + 1}
	s.at++
	return chunk, nil
}

type fakeAdmin struct {
	topics.Admin
	w *world
}

func (f fakeAdmin) Create(_ context.Context, name string, _ int, _ topics.Config, checkOnly bool) (*topics.Topic, error) {
	require.True(f.w, checkOnly)
	if f.w.topic(name) != nil {
		return nil, api.ErrExists
	}
	return nil, nil
}

func (f fakeAdmin) Describe(_ context.Context, name string) (*topics.Topic, error) {
	return f.w.topic(name), nil
}

type fakeForker struct {
	topics.Local
	w *world
}

func (f fakeForker) MarkersEnd(_ context.Context, id fragment.LogID, tail fragment.LSN) (end fragment.LSN, _ error) {
	for _, b := range f.w.partitionOf(id).batches[:tail-1] {
		if b.Marker() {
			end = b.To()
		}
	}
	return end, nil
}

func (f fakeForker) Fork(_ context.Context, source *topics.Topic, name string, at []fragment.LSN) (*topics.Topic, error) {
	f.w.beforeFork()
	var points []*fsmpb.ForkLog
	for n, p := range source.Partitions {
		inBucket := max(f.w.partitions[n].uploaded+1, f.w.log(p.Log).First)
		require.LessOrEqual(f.w, at[n], inBucket, "a part of partition %d is only in journals", n)
		points = append(points, &fsmpb.ForkLog{Source: uint64(p.Log), At: uint64(at[n])})
	}
	if _, err := f.w.apply(fsm.NewForkTopic(newTopic(name, len(at)).GetCreateTopic(), source.Version, points)); err != nil {
		return nil, fmt.Errorf("%w: %v", api.ErrInvalid, err)
	}
	return f.w.topic(name), nil
}

type fakeGroups struct {
	logv1.GroupServiceServer
	w *world
}

func (f fakeGroups) GetGroup(_ context.Context, r *logv1.GetGroupRequest) (*logv1.GetGroupResponse, error) {
	g := f.w.groups[r.GetName()]
	if g == nil {
		return nil, api.ErrNotFound
	}
	return &logv1.GetGroupResponse{Group: proto.CloneOf(g)}, nil
}

func (f fakeGroups) ResetGroup(_ context.Context, r *logv1.ResetGroupRequest) (*logv1.ResetGroupResponse, error) {
	topic := &logv1.GroupTopic{Name: r.GetTopics()[0].GetTopic()}
	for n, o := range r.GetGiven().GetPartitions() {
		topic.Partitions = append(topic.Partitions, &logv1.GroupPartition{Partition: n, Offset: &o.Offset, Metadata: o.Metadata})
	}
	f.w.groups[r.GetName()] = &logv1.Group{Topics: []*logv1.GroupTopic{topic}}
	return &logv1.ResetGroupResponse{}, nil
}
