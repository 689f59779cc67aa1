package keycompact

import (
	"cmp"
	"context"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/logservice"
)

// step is a kind of call that the cleaner makes.
type step string

const (
	stepTail       step = "tail"
	stepRows       step = "rows"
	stepRead       step = "read"
	stepNext       step = "next"
	stepCreateBase step = "create base"
	stepOpenBase   step = "open base"
	stepWriteBase  step = "write base"
	stepSetBase    step = "set base"
	stepBaseIsSet  step = "base is set" // an error loses only the answer
)

type localLogs = Logs

// fakeNode is the real metadata, with logs in memory.
type fakeNode struct {
	logservice.Router
	localLogs

	// before is called before each step. An error becomes that of the step.
	before func(step, fragment.LogID) error

	follower bool
	clockOff bool
	// The LSNs from which on entries are only in journals, and in an open transaction; 0: none are.
	notUploaded, unstable fragment.LSN

	mu      sync.Mutex
	state   *fsm.State
	batches map[fragment.LogID][]fragment.Batch
}

func (n *fakeNode) Identity() string { return "me" }
func (n *fakeNode) Leads() bool      { return !n.follower }

func (n *fakeNode) ClockSkew() (time.Duration, bool) { return time.Hour, !n.clockOff }

func (n *fakeNode) View(f func(*fsm.State)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f(n.state)
}

func (n *fakeNode) FreezeApplied() (f *fsm.Frozen, _ error) {
	n.View(func(m *fsm.State) { f = m.Freeze() })
	return f, nil
}

// watchGrowth returns a retention.Grown that reports only the logs whose tails have moved.
func (n *fakeNode) watchGrowth() func() ([]fragment.LogID, bool) {
	seen := make(map[fragment.LogID][3]fragment.LSN)
	return func() (grown []fragment.LogID, _ bool) {
		n.mu.Lock()
		defer n.mu.Unlock()
		for id, batches := range n.batches {
			if tails := [3]fragment.LSN{fragment.LSN(len(batches)), n.notUploaded, n.unstable}; seen[id] != tails {
				seen[id] = tails
				grown = append(grown, id)
			}
		}
		return grown, true
	}
}

func (n *fakeNode) apply(c *fsmpb.Command) (fsm.Result, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	r, err := n.state.Apply(n.state.AppliedIndex()+1, c)
	return r, cmp.Or(err, r.Err)
}

func (n *fakeNode) Propose(_ context.Context, c *fsmpb.Command) (fsm.Result, error) {
	var err error
	switch {
	case c.GetCreateLog() != nil:
		err = n.before(stepCreateBase, 0)
	case c.GetSetBase() != nil:
		err = n.before(stepSetBase, 0)
	}
	if err != nil {
		return fsm.Result{}, err
	}
	r, err := n.apply(c)
	if err == nil && c.GetSetBase() != nil {
		err = n.before(stepBaseIsSet, 0)
	}
	return r, err
}

// find returns a log's metadata, which are nil if it was deleted, and its batches.
func (n *fakeNode) find(id fragment.LogID) (*fsm.Log, []fragment.Batch) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l, _ := n.state.Log(id)
	return l, n.batches[id]
}

func (n *fakeNode) tailOf(id fragment.LogID) fragment.LSN {
	if _, batches := n.find(id); len(batches) > 0 {
		return batches[len(batches)-1].To()
	}
	return 1
}

func (n *fakeNode) store(id fragment.LogID, b fragment.Batch) {
	b.Stamp(fragment.Stamp{Log: id, From: n.tailOf(id), Time: now()})
	n.mu.Lock()
	defer n.mu.Unlock()
	n.batches[id] = append(n.batches[id], b)
}

func now() fragment.Micros { return fragment.Micros(time.Now().UnixMicro()) }

func (n *fakeNode) Tail(_ context.Context, id fragment.LogID, level api.Level) (fragment.LSN, time.Duration, error) {
	tail := n.tailOf(id)
	if level.Uploaded && n.notUploaded > level.AtLeast {
		tail = n.notUploaded
	}
	if level.Stable && n.unstable != 0 {
		tail = min(tail, n.unstable)
	}
	return tail, 0, n.before(stepTail, id)
}

// Rows has one slice for each batch.
func (n *fakeNode) Rows(_ context.Context, id fragment.LogID, from fragment.LSN, most int) (rows []fragment.Row, _ error) {
	_, batches := n.find(id)
	for _, b := range batches {
		if b.To() > from && len(rows) < most {
			rows = append(rows, fragment.Row{First: b.From(), Count: uint64(b.To() - b.From()), Length: uint32(b.Len()), TimeMin: b.Time(), TimeMax: b.Time()})
		}
	}
	return rows, n.before(stepRows, id)
}

func (n *fakeNode) Take(context.Context, fragment.LogID) error    { return nil }
func (n *fakeNode) Release(context.Context, fragment.LogID) error { return nil }

func (n *fakeNode) OpenProducer(_ context.Context, r api.OpenRequest) (api.Opened, error) {
	return api.Opened{ID: 1, Epoch: 1}, n.before(stepOpenBase, r.Log)
}

func (n *fakeNode) Append(_ context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	if err := n.before(stepWriteBase, r.Log); err != nil {
		return err
	}
	if tail := n.tailOf(r.Log); tail != r.IfTail {
		return &api.TailError{Want: r.IfTail, Tail: tail}
	}
	n.store(r.Log, r.Batch)
	done(api.Ack{From: r.Batch.From(), To: r.Batch.To()}, nil)
	return nil
}

func (n *fakeNode) Read(_ context.Context, r api.ReadRequest) (api.Stream, error) {
	r.To = min(cmp.Or(r.To, math.MaxUint64), n.tailOf(r.Log))
	s := &fakeStream{node: n, request: r, at: fragment.LSN(r.Value)}
	if r.From == api.FromTime {
		_, batches := n.find(r.Log)
		s.at = r.To
		if i := slices.IndexFunc(batches, func(b fragment.Batch) bool { return b.Time() >= r.Time }); i >= 0 {
			s.at = batches[i].From()
		}
	}
	return s, n.before(stepRead, r.Log)
}

type fakeStream struct {
	api.Stream
	node    *fakeNode
	request api.ReadRequest
	at      fragment.LSN
}

func (s *fakeStream) Position() fragment.LSN { return s.at }
func (s *fakeStream) Close() error           { return nil }

func (s *fakeStream) Next(ctx context.Context) (api.Chunk, error) {
	if s.at >= s.request.To {
		return api.Chunk{}, io.EOF
	}
	if err := s.node.before(stepNext, s.request.Log); err != nil {
		if loss, ok := err.(*api.DataLossError); ok {
			s.at = loss.To
		}
		return api.Chunk{}, err
	}
	b, err := s.batch(ctx)
	if err != nil {
		return api.Chunk{}, err
	}
	chunk := api.Chunk{Batches: []fragment.Batch{b}, From: s.at, To: min(b.To(), s.request.To)}
	s.at = chunk.To
	return chunk, nil
}

// batch returns the batch at the stream's position.
func (s *fakeStream) batch(ctx context.Context) (fragment.Batch, error) {
	l, batches := s.node.find(s.request.Log)
	switch {
	case l == nil:
		return fragment.Batch{}, api.ErrDeleted
	case s.at < l.Start():
		return fragment.Batch{}, &api.TrimmedError{LSN: s.at, First: l.Start()}
	case s.at >= l.First:
		return batches[slices.IndexFunc(batches, func(b fragment.Batch) bool { return b.To() > s.at })], nil
	}
	r, err := base.OnNode(*l.Base, s.node.Read).Read(ctx, l.ID, s.at)
	if err != nil {
		return fragment.Batch{}, err
	}
	defer r.Close()
	block, err := r.Block(ctx, s.at)
	if err != nil {
		return fragment.Batch{}, err
	}
	return base.Clip(ctx, block, s.at, s.request)
}

type fakeDisk struct {
	full               error
	headroom, forBases int64
}

func (d *fakeDisk) Full() error     { return d.full }
func (d *fakeDisk) Headroom() int64 { return d.headroom }
func (d *fakeDisk) ForBases() int64 { return d.forBases }
