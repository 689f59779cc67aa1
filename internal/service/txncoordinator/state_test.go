package txncoordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc/peer"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
	"github.com/wpd-io/wpd/wal/txn"
)

const (
	testID                         = "x"
	testShardLog    fragment.LogID = 1
	testParticipant fragment.LogID = 2
)

// lone is a node that writes one shard, and the only participant of its transactions. Unlike in a cluster,
// the participant answers only when the test lets it, so each state lasts.
type lone struct {
	shardlog.Meta
	Router
	meta *fsm.State
	tail fragment.LSN // of the shard

	mu        sync.Mutex
	answering bool
	open      fragment.OpenTxn // at the participant
}

func (l *lone) View(f func(*fsm.State))                 { f(l.meta) }
func (l *lone) Confirm(context.Context) error           { return nil }
func (l *lone) Identity() string                        { return "a" }
func (l *lone) OwnerOf(fragment.LogID) (_, addr string) { return "a", "" }

func (l *lone) Tail(context.Context, fragment.LogID, api.Level) (fragment.LSN, time.Duration, error) {
	return l.tail, 0, nil
}

func (l *lone) OpenProducer(context.Context, api.OpenRequest) (api.Opened, error) {
	return api.Opened{ID: 1, Epoch: 1, EntryBytesMax: fragment.EntryBytesMax}, nil
}

func (l *lone) Append(_ context.Context, _ api.AppendRequest, done func(api.Ack, error)) error {
	l.tail++
	done(api.Ack{From: l.tail - 1, To: l.tail}, nil)
	return nil
}

func (l *lone) Transact(ctx context.Context, _ fragment.LogID, q *peerv1.TransactRequest, here peer.TransactFunc) (*peerv1.TransactResponse, error) {
	if q.GetEnd() == nil {
		return here(ctx, q)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.answering {
		return nil, api.ErrUnavailable
	}
	if ends, _ := decisionFrom(q.GetEnd().GetDecision()).Ends(l.open); ends {
		l.open = fragment.OpenTxn{}
	}
	ended := &peerv1.TxnEnded{}
	if l.open.Producer == q.GetProducer() {
		ended.BeganMicros = int64(l.open.Time)
	}
	return &peerv1.TransactResponse{Ended: []*peerv1.TxnEnded{ended}}, nil
}

// stillTopics never reports a change.
type stillTopics struct{ topics.Service }

func (stillTopics) Watch() topics.Watcher { return stillWatcher{} }

type stillWatcher struct{ topics.Watcher }

func (stillWatcher) Changed() <-chan struct{} { return nil }
func (stillWatcher) Close()                   {}

func (stillWatcher) Bounds(context.Context, fragment.LogID) (topics.Bounds, error) {
	return topics.Bounds{}, nil
}

// change is a transition from one state.
type change struct {
	on       event
	from, to state
}

// walk takes one id through a series of steps, and records how its state changes.
type walk struct {
	t       *testing.T
	node    *lone
	service *Service
	seen    map[change][]string // with the steps that first led to each
	path    []string
}

func (w *walk) coordinator() *coordinator {
	c, err := w.service.coordinator(w.t.Context(), ShardOf(testID))
	require.NoError(w.t, err)
	return c
}

// look returns a copy of the id once the coordinator can do no more.
func (w *walk) look() transaction {
	c := w.coordinator()
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return *c.ids[testID]
}

// observe records the changes of state that a call makes. The call may be refused, or give up waiting for markers.
func (w *walk) observe(on event, call func(context.Context, Caller) error) {
	before := w.look()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Millisecond)
	defer cancel()
	err := call(ctx, Caller{ID: testID, Producer: before.row.producer})
	if !errors.Is(err, txn.ErrState) && !errors.Is(err, errConcurrent) {
		require.NoError(w.t, err, "after %q", w.path)
	}
	after := w.look()

	from := before.state()
	decided := after.row.last.serial != before.row.last.serial
	if decided && after.delivery == nil { // there was no participant
		prepare := statePrepareAbort
		if after.row.last.commit {
			prepare = statePrepareCommit
		}
		w.record(change{on, from, prepare})
		on, from = onMarkers, prepare
	}
	w.record(change{on, from, after.state()})
}

func (w *walk) record(c change) {
	if c.from != c.to && w.seen[c] == nil {
		w.seen[c] = slices.Clone(w.path)
	}
}

func (w *walk) init(ctx context.Context, _ Caller) error {
	_, err := w.service.Init(ctx, Caller{ID: testID, Producer: txn.Producer{ID: -1}}, "", time.Minute)
	return err
}

func (w *walk) add(ctx context.Context, who Caller) error {
	return w.service.Add(ctx, who, []fragment.LogID{testParticipant})
}

func (w *walk) produce(ctx context.Context, who Caller) error {
	grant, err := w.service.Join(testID, who.Producer, true)(ctx, testParticipant)
	if err != nil {
		return err
	}
	w.node.mu.Lock()
	defer w.node.mu.Unlock()
	w.node.open = fragment.OpenTxn{Producer: who.Producer.ID, Serial: grant.Serial, Time: now()}
	return nil
}

func (w *walk) end(commit, raise bool) func(context.Context, Caller) error {
	return func(ctx context.Context, who Caller) error {
		_, err := w.service.End(ctx, who, commit, raise)
		return err
	}
}

func (w *walk) abortAsOperator(ctx context.Context, _ Caller) error {
	_, err := w.service.serve(ctx, &peerv1.TransactRequest{Shard: uint32(ShardOf(testID)), Id: testID, Call: &peerv1.TransactRequest_Abort{}})
	return err
}

func (w *walk) tick(context.Context, Caller) error {
	w.service.eachCoordinator((*coordinator).startDueWork)
	synctest.Wait()
	return nil
}

func (w *walk) timeOut() {
	time.Sleep(time.Minute)
	w.observe(onForcedAbort, w.tick)
}

func (w *walk) writeMarkers() {
	if w.look().delivery == nil {
		return
	}
	w.node.answering = true
	w.observe(onMarkers, w.tick)
	w.node.answering = false
}

func (w *walk) takeOver() { w.coordinator().term.End(errNotCoordinator) }

func (w *walk) recover() {
	shard := w.coordinator().term.Shard()
	w.takeOver()
	_, err := shardlog.Do(w.t.Context(), shard, true, func(_ context.Context, t *table) (none struct{}, _ error) { return none, t.SetBack(nil) })
	require.NoError(w.t, err)
}

var steps = map[string]func(*walk){
	"init":           func(w *walk) { w.observe(onInit, w.init) },
	"add":            func(w *walk) { w.observe(onParticipant, w.add) },
	"produce":        func(w *walk) { w.observe(onParticipant, w.produce) },
	"commit 1":       func(w *walk) { w.observe(onCommit, w.end(true, false)) },
	"commit 2":       func(w *walk) { w.observe(onCommit, w.end(true, true)) },
	"abort 1":        func(w *walk) { w.observe(onAbort, w.end(false, false)) },
	"abort 2":        func(w *walk) { w.observe(onAbort, w.end(false, true)) },
	"operator abort": func(w *walk) { w.observe(onForcedAbort, w.abortAsOperator) },
	"timeout":        (*walk).timeOut,
	"markers":        (*walk).writeMarkers,
	"takeover":       (*walk).takeOver,
	"recovery":       (*walk).recover,
}

// follow takes a new id through some steps, and returns a summary of where they lead.
func follow(t *testing.T, meta *fsm.State, path []string, seen map[change][]string) string {
	node := &lone{meta: meta, tail: 1}
	service := New(t.Context(), Config{Meta: node, Router: node, Topics: stillTopics{}, Logger: slog.New(slog.DiscardHandler)})
	defer service.Close()
	w := &walk{t: t, node: node, service: service, seen: seen, path: path}
	require.NoError(t, w.init(t.Context(), Caller{}))
	require.Equal(t, stateEmpty, new(w.look()).state())
	for _, name := range path {
		steps[name](w)
		if id := w.look(); id.row.restored && id.delivery == nil { // otherwise the next call would do that too
			w.observe(onRecovery, w.tick)
		}
	}
	id := w.look()
	r := id.row
	return fmt.Sprint(id.state(), id.delivery != nil, id.open.inherited, r.restored, r.announced, r.last.commit, r.last.cause == byRecovery,
		r.last.of == r.producer, r.last.next == r.producer, node.open.Serial == r.serial)
}

// A search tries each step wherever an earlier one has led to something new.
func TestTransitions(t *testing.T) {
	meta := fsm.New()
	for i, c := range []*fsmpb.Command{
		fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel),
		fsm.NewRegisterBoot(fsm.Node{Identity: "a", Name: "a", Boot: 1, Feature: fsm.FeatureLevel}),
		fsm.NewGrantChain("a", 1, fsm.Grant{Window: 8}),
		fsm.NewCreateInternalLog(fmt.Sprintf("$transactions/%02d", ShardOf(testID)), fsm.LogConfig{EntryBytesMax: fragment.EntryBytesMax}, 1),
		fsm.NewAttach(testShardLog, 1, 1, 0, false),
	} {
		r, err := meta.Apply(uint64(i+1), c)
		require.NoError(t, errors.Join(err, r.Err))
	}

	seen := map[change][]string{}
	bubble.Test(t, func(t *testing.T) {
		reached := map[string]bool{}
		for paths := [][]string{nil}; len(paths) > 0; paths = paths[1:] {
			for _, name := range slices.Sorted(maps.Keys(steps)) {
				path := append(slices.Clone(paths[0]), name)
				if summary := follow(t, meta, path, seen); !reached[summary] {
					reached[summary] = true
					paths = append(paths, path)
				}
			}
		}
	})

	for _, listed := range transitions {
		for _, from := range listed.from {
			c := change{listed.on, from, listed.to}
			if seen[c] == nil {
				t.Errorf("%v is listed, but never happens", c)
			}
			delete(seen, c)
		}
	}
	for c, path := range seen {
		t.Errorf("%v is not listed, but happens in %q", c, path)
	}
}
