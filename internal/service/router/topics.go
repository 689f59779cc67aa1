package router

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/topics"
)

const (
	// queuedTimeout bounds a Kafka batch's wait for its log to get a writer. It outlasts a take-over, and ends
	// before the clients' own timeouts. It does not bound the wait in a queue that moves. Such a batch may be stored
	// after its request has timed out, which leaves the outcome open for the client.
	queuedTimeout = 8 * time.Second
	// deletesAtOnce is how many partitions' writers are told of a deletion at a time.
	deletesAtOnce = 16
)

// Topics implements topics.Service. Kafka clients find a partition's writer themselves, so Append
// forwards no batch.
type Topics struct {
	router  *Router
	own     topics.Local // this node's; set by Router.Start
	queues  queues
	joining queues // see queueOf
	refused refusedBatches
	stalls  atomic.Uint64 // counts the queued batches that got no buffer space

	mu             sync.Mutex
	address, named string // guarded by mu; empty until Advertise
}

var _ topics.Service = (*Topics)(nil)

// Topics returns the calls of the Kafka front end.
func (s *Router) Topics() *Topics { return s.topics }

// Advertise makes this node a broker at an address. The arguments are those of topics.Local.Advertise.
// It does not wait. Call it at most once.
func (t *Topics) Advertise(address, named string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.address, t.named = address, named
	if logs := t.router.Local(); logs != nil {
		logs.Topics().Advertise(address, named)
	}
}

// start opens the router, so that exactly one of it and Advertise passes the address on.
func (t *Topics) start(open func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	open()
	if t.address != "" || t.named != "" {
		t.own.Advertise(t.address, t.named)
	}
}

// local returns this node's topics, once it has started.
func (t *Topics) local() (topics.Local, error) {
	logs := t.router.Local()
	if logs == nil {
		return nil, fmt.Errorf("%w: %s", api.ErrUnavailable, t.router.Starting())
	}
	return logs.Topics(), nil
}

// Ready implements topics.Service.
func (t *Topics) Ready() error {
	l, err := t.local()
	if err != nil {
		return err
	}
	return l.Advertised()
}

// Create implements topics.Admin.
func (t *Topics) Create(ctx context.Context, name string, partitions int, c topics.Config, checkOnly bool) (*topics.Topic, error) {
	return locally(ctx, t.router, func(l *wal.Service) (*topics.Topic, error) {
		return l.Topics().Create(ctx, name, partitions, c, checkOnly)
	})
}

// Grow implements topics.Admin.
func (t *Topics) Grow(ctx context.Context, name string, partitions int, checkOnly bool) (_ *topics.Topic, outcome error) {
	if !checkOnly {
		defer t.logGrowth(ctx, name, partitions)(&outcome)
	}
	return locally(ctx, t.router, func(l *wal.Service) (*topics.Topic, error) {
		return l.Topics().Grow(ctx, name, partitions, checkOnly)
	})
}

// Configure implements topics.Admin.
func (t *Topics) Configure(ctx context.Context, name string, change func(*topics.Config) error, checkOnly bool) (*topics.Topic, error) {
	configure := func(change func(*topics.Config) error) (*topics.Topic, error) {
		return locally(ctx, t.router, func(l *wal.Service) (*topics.Topic, error) {
			return l.Topics().Configure(ctx, name, change, checkOnly)
		})
	}
	if checkOnly {
		return configure(change)
	}
	return t.logSettings(ctx, name, change, configure)
}

// Describe implements topics.Admin.
func (t *Topics) Describe(ctx context.Context, name string) (*topics.Topic, error) {
	return locally(ctx, t.router, func(l *wal.Service) (*topics.Topic, error) { return l.Topics().Describe(ctx, name) })
}

// Walk implements topics.Admin.
func (t *Topics) Walk(ctx context.Context, listing topics.Listing, yield func(*topics.Topic) bool) error {
	_, err := locally(ctx, t.router, func(l *wal.Service) (nothing, error) {
		return nothing{}, l.Topics().Walk(ctx, listing, yield)
	})
	return err
}

// Find implements topics.Service.
func (t *Topics) Find(ctx context.Context, name string) (*topics.Topic, error) {
	return locally(ctx, t.router, func(l *wal.Service) (*topics.Topic, error) { return l.Topics().Find(ctx, name) })
}

// FindID implements topics.Service.
func (t *Topics) FindID(ctx context.Context, id topics.ID) (*topics.Topic, error) {
	return locally(ctx, t.router, func(l *wal.Service) (*topics.Topic, error) { return l.Topics().FindID(ctx, id) })
}

// Producers implements topics.Service.
func (t *Topics) Producers(ctx context.Context, log fragment.LogID) ([]*fragment.KafkaProducer, error) {
	return locally(ctx, t.router, func(*wal.Service) ([]*fragment.KafkaProducer, error) {
		return t.own.Producers(ctx, log)
	})
}

// Layout implements topics.Service. A sick node may have an open chain, but would pass on every log that it is given.
func (t *Topics) Layout(logs []fragment.LogID) topics.Layout {
	if t.router.Local() != nil {
		sick := slices.Collect(maps.Keys(t.router.cfg.Verdicts()))
		return t.own.Layout(sick, logs)
	}
	layout := topics.Layout{Self: topics.NoBroker}
	for range logs {
		layout.Leaders = append(layout.Leaders, topics.NoBroker)
	}
	return layout
}

// Watch implements topics.Service. It may be called only after Start.
func (t *Topics) Watch() topics.Watcher { return t.own.Watch() }

// Delete implements topics.Admin. Once it has returned nil, no node acknowledges a later append.
func (t *Topics) Delete(ctx context.Context, name string) (outcome error) {
	defer t.logDeletion(ctx, name)(&outcome)
	log, err := topics.LogName(name)
	if err != nil {
		return err
	}
	if _, err := t.router.AwaitLocal(ctx); err != nil {
		return err
	}
	return t.router.betweenCommits(ctx, log, func() error { return t.delete(ctx, name) })
}

func (t *Topics) delete(ctx context.Context, name string) error {
	s := t.router
	writers, err := locally(ctx, s, func(l *wal.Service) (map[fragment.LogID]*api.ElsewhereError, error) {
		return l.Topics().Drop(ctx, name)
	})
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(deletesAtOnce)
	for log, writer := range writers {
		g.Go(func() error { return s.announceDeletion(ctx, fmt.Sprintf("topic %q", name), log, writer) })
	}
	return g.Wait()
}

// Erase implements topics.Service.
func (t *Topics) Erase(ctx context.Context, topic *topics.Topic) (outcome error) {
	defer t.router.logOutcome(ctx, topic.Partitions[0].Log, changelog.Erased)(&outcome)
	_, err := locally(ctx, t.router, func(l *wal.Service) (nothing, error) {
		return nothing{}, l.EraseAfter(ctx, topic.Partitions[0].Log, func() error { return t.Delete(ctx, topic.Name) })
	})
	return err
}

// Append implements topics.Service.
func (t *Topics) Append(ctx context.Context, b topics.Batch, done func(api.Ack, error)) {
	log, producer := b.Log, b.Producer // a refusal that waits for its confirmation must not keep the records
	givesUp := b.GivesUp
	resumes := func() bool { return t.refused.isOldest(log, producer) }
	answer := func(ack api.Ack, err error) {
		switch {
		case err == nil:
		case givesUp != nil && givesUp(err):
			t.refused.forget(log, producer)
		default:
			t.refused.note(log, producer)
		}
		done(ack, err)
	}
	if err := t.append(ctx, b, resumes, answer); err != nil {
		answer(api.Ack{}, notStored(err))
	}
}

func (t *Topics) append(ctx context.Context, b topics.Batch, resumes func() bool, done func(api.Ack, error)) error {
	l, err := t.local()
	if err != nil {
		return err
	}
	if err := b.Check(); err != nil {
		return err
	}
	queues, key := t.queueOf(b)
	if !queues.has(key) {
		if tried, err := l.AppendNow(ctx, b, resumes, done); tried {
			return err
		}
	}
	deadline := time.Now().Add(queuedTimeout)
	stalls := t.stalls.Load()
	return queues.put(ctx, key, b.Records.Len(), func() {
		// A busy log's queue may never empty, and then moves at the pace of the link. The deadline is not for that wait.
		if t.stalls.Load() == stalls && t.appendIfReady(ctx, l, b, resumes, done) {
			return
		}
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		err := t.place(ctx, l, b.Log)
		if err == nil {
			err = l.Append(ctx, b, resumes, done)
		}
		if err != nil {
			done(api.Ack{}, notStored(err))
		}
	})
}

// appendIfReady appends or refuses a queued batch, unless it must wait for more than buffer space.
func (t *Topics) appendIfReady(ctx context.Context, l topics.Local, b topics.Batch, resumes func() bool, done func(api.Ack, error)) bool {
	tried, err := l.AppendNow(ctx, b, resumes, done)
	if errs.Has[*api.BusyError](err) {
		t.stalls.Add(1) // or each batch behind it would wait as long
	}
	if tried && err != nil {
		done(api.Ack{}, notStored(err))
	}
	return tried
}

// notStored returns the error for a batch that no chain has taken.
func notStored(err error) error {
	if errors.Is(err, api.ErrUncertain) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w: %v", api.ErrUnavailable, err)
	}
	return err
}

// place lets this node attach a log that has no writer, unless it takes no logs or has just
// handed that one over. Then the leader's choice attaches it, so that clients are told of that node.
func (t *Topics) place(ctx context.Context, l topics.Local, log fragment.LogID) error {
	s := t.router
	if s.single() {
		return nil
	}
	free, handedOver := false, false
	s.meta.View(func(m *fsm.State) {
		x, exists := m.Log(log)
		if _, owned := m.Owner(log); exists && !owned {
			last, _ := x.Last()
			c, ok := m.Chain(last.Epoch)
			free, handedOver = true, ok && c.State == fsm.ChainOpen && c.Node == s.meta.Identity()
		}
	})
	if !free || !handedOver && l.MayAttach() {
		return nil
	}
	identity, err := s.meta.Place(ctx, log)
	if err != nil {
		return fmt.Errorf("%w: choose a node to write log %d: %v", api.ErrUnavailable, log, err)
	}
	if identity == s.meta.Identity() {
		return nil
	}
	addr := s.AddressOf(identity)
	err = s.untilTakeover(ctx, log, addr, false, func(ctx context.Context) error {
		_, err := s.peers.Take(ctx, health.Callee{Identity: identity, Addr: addr}, &peerv1.TakeRequest{LogId: uint64(log)})
		return err
	})
	if err != nil && !errors.Is(err, api.ErrMoved) {
		return fmt.Errorf("%w: have node %s write log %d: %v", api.ErrUnavailable, identity, log, err)
	}
	return &api.ElsewhereError{Node: identity, Addr: addr}
}
