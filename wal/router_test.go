package wal_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/logservice/servicetest"
)

// router is what a client of a group stands on: it asks the node that it
// believes to write a log, goes where it is sent, and repeats what was not done.
//
// While batches of a log are unanswered at one node, later ones go there, too,
// and in order.
type router struct {
	servicetest.Stub
	g *group

	mu    sync.Mutex
	at    map[fragment.LogID]string // where it was sent last
	next  int
	lanes map[fragment.LogID]*lane // with something in them
}

// lane are the batches of a log at one node that are not answered.
type lane struct {
	m      *member
	queue  []*flying // not handed to the node yet
	flying map[*flying]struct{}
	busy   bool
	broken bool
}

// flying is an append that was not answered.
type flying struct {
	ctx  context.Context
	q    api.AppendRequest
	once sync.Once
	done func(api.Ack, error)
}

func (f *flying) answer(ack api.Ack, err error) { f.once.Do(func() { f.done(ack, err) }) }

// cut breaks the connections to a node: what was not answered never is, and what
// comes next goes to another node first. It returns how much that was.
func (r *router) cut(node string) int {
	r.mu.Lock()
	maps.DeleteFunc(r.at, func(_ fragment.LogID, at string) bool { return at == node })
	var all []*flying
	for id, l := range r.lanes {
		if l.m.name != node {
			continue
		}
		l.broken = true
		for f := range l.flying {
			all = append(all, f)
		}
		delete(r.lanes, id)
	}
	r.mu.Unlock()
	for _, f := range all {
		f.answer(api.Ack{}, fmt.Errorf("%w: the connection broke", api.ErrUncertain))
	}
	return len(all)
}

// pick returns a node that is alive: the one that a log was last known to be
// at, or the next one that answers.
func (r *router) pick(id fragment.LogID) *member {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.g.node(r.at[id]); m != nil {
		return m
	}
	all := slices.DeleteFunc(r.g.alive(), func(m *member) bool {
		_, frozen := m.view.still()
		return frozen
	})
	if len(all) == 0 {
		return nil
	}
	r.next++
	return all[r.next%len(all)]
}

// learn takes in how a call ended; true: it is to be made again at once.
func (r *router) learn(id fragment.LogID, m *member, err error) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.at == nil {
		r.at = make(map[fragment.LogID]string)
	}
	e, ok := errors.AsType[*api.ElsewhereError](err)
	switch {
	case ok:
		for _, x := range r.g.alive() {
			if identity(x.name) == e.Node {
				r.at[id] = x.name
				return true
			}
		}
		delete(r.at, id)
	case errors.Is(err, api.ErrMoved), errors.Is(err, api.ErrUnavailable), errors.Is(err, api.ErrClosed):
		delete(r.at, id)
	case err == nil:
		r.at[id] = m.name
	}
	return false
}

const (
	routerTries = 100
	routerPause = 10 * time.Millisecond
)

// ask makes a call until it is answered by who can.
func ask[T any](ctx context.Context, r *router, id fragment.LogID, f func(m *member) (T, error)) (T, error) {
	var none T
	var err error
	for range routerTries {
		m := r.pick(id)
		if m == nil {
			return none, fmt.Errorf("%w: no node is there", api.ErrUnavailable)
		}
		var v T
		if v, err = f(m); err == nil {
			r.learn(id, m, nil)
			return v, nil
		}
		again := r.learn(id, m, err) || errors.Is(err, api.ErrMoved) || errors.Is(err, api.ErrUnavailable) || errors.Is(err, api.ErrClosed)
		if !again || ctx.Err() != nil {
			return none, err
		}
		time.Sleep(routerPause)
	}
	return none, fmt.Errorf("%w: %w", api.ErrUnavailable, err)
}

func (r *router) Append(ctx context.Context, q api.AppendRequest, done func(api.Ack, error)) error {
	q.Batch = q.Batch.Unstamped() // a copy, as behind a connection: when that is cut, the node still has it, and the client sends its own again
	f := &flying{ctx: ctx, q: q, done: done}
	m := r.pick(q.Log)
	if m == nil {
		time.Sleep(routerPause)
		return fmt.Errorf("%w: no node is there", api.ErrUnavailable)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lanes == nil {
		r.lanes = make(map[fragment.LogID]*lane)
	}
	l := r.lanes[q.Log]
	if l == nil {
		l = &lane{m: m, flying: make(map[*flying]struct{})}
		r.lanes[q.Log] = l
	}
	l.flying[f] = struct{}{}
	l.queue = append(l.queue, f)
	if !l.busy {
		l.busy = true
		go r.drive(l)
	}
	return nil
}

// drive hands what is in a lane to its node.
func (r *router) drive(l *lane) {
	for {
		r.mu.Lock()
		if len(l.queue) == 0 || l.broken {
			l.busy = false
			r.mu.Unlock()
			return
		}
		f := l.queue[0]
		l.queue = l.queue[1:]
		r.mu.Unlock()
		err := l.m.Append(f.ctx, f.q, func(ack api.Ack, err error) { r.answered(l, f, ack, err) })
		if err != nil {
			r.answered(l, f, api.Ack{}, err)
		}
	}
}

func (r *router) answered(l *lane, f *flying, ack api.Ack, err error) {
	if errors.Is(err, api.ErrClosed) {
		err = fmt.Errorf("%w: the node is gone: %w", api.ErrUncertain, err)
	}
	f.answer(ack, err)
	r.learn(f.q.Log, l.m, err)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(l.flying, f)
	if len(l.flying) == 0 && r.lanes[f.q.Log] == l {
		delete(r.lanes, f.q.Log)
	}
}

func (r *router) Create(ctx context.Context, name string, c api.LogConfig) (api.LogInfo, error) {
	return ask(ctx, r, 0, func(m *member) (api.LogInfo, error) { return m.Create(ctx, name, c) })
}

func (r *router) Lookup(ctx context.Context, name string) (logservice.Found, error) {
	at := fragment.LogID(1 << 40) // lookups go by names, and are sent where the log is
	id, err := ask(ctx, r, at, func(m *member) (fragment.LogID, error) { return m.Lookup(ctx, name) })
	return logservice.Found{ID: id}, err
}

func (r *router) Info(ctx context.Context, log fragment.LogID, detail api.Detail) (api.LogInfo, error) {
	return ask(ctx, r, log, func(m *member) (api.LogInfo, error) { return m.Info(ctx, log, detail) })
}

func (r *router) List(ctx context.Context, q logservice.Listing) ([]api.LogInfo, error) {
	q.AllowStale = true // this router asks no writers
	return ask(ctx, r, 0, func(m *member) ([]api.LogInfo, error) {
		page, _, err := m.List(ctx, q)
		return page, err
	})
}

func (r *router) Delete(ctx context.Context, q logservice.Delete) error {
	_, err := ask(ctx, r, q.Log, func(m *member) (int, error) { return 0, m.Delete(ctx, q) })
	return err
}

func (r *router) Configure(ctx context.Context, log fragment.LogID, version uint64, c api.LogConfig) (api.LogInfo, error) {
	return ask(ctx, r, log, func(m *member) (api.LogInfo, error) { return m.Configure(ctx, log, version, c) })
}

func (r *router) Trim(ctx context.Context, q logservice.Trim) error {
	_, err := ask(ctx, r, q.Log, func(m *member) (int, error) { return 0, m.Trim(ctx, q) })
	return err
}

func (r *router) Tail(ctx context.Context, log fragment.LogID, level api.Level) (tail fragment.LSN, age time.Duration, err error) {
	tail, err = ask(ctx, r, log, func(m *member) (tail fragment.LSN, err error) {
		tail, age, err = m.Tail(ctx, log, level)
		return tail, err
	})
	return tail, age, err
}

func (r *router) OpenProducer(ctx context.Context, q api.OpenRequest) (api.Opened, error) {
	return ask(ctx, r, q.Log, func(m *member) (api.Opened, error) { return m.OpenProducer(ctx, q) })
}

func (r *router) Producer(ctx context.Context, log fragment.LogID, name string) (api.ProducerInfo, error) {
	return ask(ctx, r, log, func(m *member) (api.ProducerInfo, error) { return m.Producer(ctx, log, name) })
}

func (r *router) Producers(ctx context.Context, log fragment.LogID, after string, limit int) ([]api.ProducerInfo, error) {
	return ask(ctx, r, log, func(m *member) ([]api.ProducerInfo, error) { return m.Producers(ctx, log, after, limit) })
}

func (r *router) Read(ctx context.Context, q api.ReadRequest) (api.Stream, error) {
	return ask(ctx, r, q.Log, func(m *member) (api.Stream, error) { return m.Read(ctx, q) })
}

// CloseProducer leaves the producer to expire.
func (r *router) CloseProducer(context.Context, fragment.LogID, fragment.ProducerID, fragment.ProducerEpoch) error {
	return nil
}
