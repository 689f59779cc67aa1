package router

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/peer"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/streams"
)

// The calls that a node has open at other nodes for the HTTP API. They share those nodes' limit
// of peer calls with leases and feeds. The reserves come on top, so that one log can have all calls.
const (
	forwardedCallsMax     = 192
	forwardedWaitsMax     = 128
	forwardedCallsReserve = 8
)

// abandonedCallGrace is how long a forwarded call outlasts its client. The other node closes a connection on which
// 1,000 unanswered calls are cancelled in ten seconds, and clients may leave at any time. With this delay,
// forwardedCallsMax keeps the number below that.
const abandonedCallGrace = 5 * time.Second

func newForwardedCalls() *listenerbudget.Pool {
	return listenerbudget.NewPool(forwardedCallsMax+2*forwardedCallsReserve, listenerbudget.Exact).Reserving(forwardedCallsReserve)
}

// Streams implements httpapi.Logs. It passes each request to the log's writer.
type Streams struct {
	router *Router
	calls  *listenerbudget.Pool
	waits  chan struct{}
	ids    postIDs
	sweep  jobs.Job
}

// Read implements httpapi.Logs. The HTTP API renews a time to live itself, with Do.
func (s *Streams) Read(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
	return s.router.openRead(ctx, r)
}

// Delete implements httpapi.Logs.
func (s *Streams) Delete(ctx context.Context, log fragment.LogID) error {
	return s.router.Delete(ctx, logservice.Delete{Log: log})
}

// Create implements httpapi.Logs.
func (s *Streams) Create(ctx context.Context, c streams.Creation) (l streams.Log, err error) {
	l.Attributes, l.Incarnation = c.Attributes, s.router.incarnation
	l.HistoryAt = s.router.HistoryAt
	l.ID, err = s.router.logs.Streams().Create(ctx, c)
	s.router.meta.View(func(st *fsm.State) { l.Cluster, l.Level = st.Cluster().ID, st.Cluster().Feature })
	return l, err
}

// Digest implements httpapi.Logs.
func (s *Streams) Digest(ctx context.Context, log fragment.LogID, digest string) (string, error) {
	return s.router.logs.Streams().Digest(ctx, log, digest)
}

func streamLogOf(m *fsm.Log) (l streams.Log, err error) {
	l = streams.Log{ID: m.ID, Created: m.Created, First: m.Start(), EntryBytesMax: int(m.Config.EntryBytesMax), Origin: m.Fork, Encrypted: !m.Config.Key.IsZero()}
	l.Partitions = m.Partitions()
	l.Restoring = importing.IsRestoring(m.Import)
	l.Compacted = m.Config.Compaction.Enabled
	if m.Base != nil {
		l.Compacted, l.CleanedTo = true, m.Base.To
	}
	l.Attributes, err = streams.ParseAttributes(m.Config.Attributes)
	return l, err
}

// reachesLeader reports whether a confirmation succeeds within a second.
func (s *Streams) reachesLeader(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return s.router.meta.Confirm(ctx) == nil
}

// Find implements httpapi.Logs.
func (s *Streams) Find(ctx context.Context, name string, fresh bool) (streams.Log, error) {
	for ; ; fresh = true {
		if fresh {
			if err := s.router.meta.Confirm(ctx); err != nil {
				return streams.Log{}, fmt.Errorf("%w: look up log %q: %w", api.ErrUnavailable, name, err)
			}
		}
		var m, first *fsm.Log
		var cluster fragment.ClusterID
		var level uint64
		var gone bool
		s.router.meta.View(func(st *fsm.State) {
			if m, _ = st.FindLog(name); m == nil {
				first, _ = st.Partition(name, 0)
			}
			cluster = st.Cluster().ID
			level = st.Cluster().Feature
			gone = fresh && m == nil && st.DeletedSource(name)
		})
		switch {
		case m != nil && !fresh && importing.IsRestoring(m.Import) && s.reachesLeader(ctx): // the restore may just have finished
			continue
		case m != nil:
			l, err := streamLogOf(m)
			l.Cluster = cluster
			l.Level = level
			l.Incarnation = s.router.incarnation
			l.HistoryAt = s.router.HistoryAt
			return l, err
		case !fresh:
		case gone:
			return streams.Log{}, streams.ErrGone
		case first != nil:
			return streams.Log{}, fmt.Errorf("stream %q: %w: it is a topic, whose streams are %s to %s", name, api.ErrNotFound, first.Name, fsm.PartitionName(name, first.Partitions()-1))
		case fsm.CheckName(name) != nil: // a partition, which PUT cannot create
			return streams.Log{}, fmt.Errorf("stream %q: %w", name, api.ErrNotFound)
		default:
			return streams.Log{}, fmt.Errorf("stream %q: %w; PUT creates it", name, api.ErrNotFound)
		}
	}
}

// Do implements streams.Writer. It repeats a request that had no effect, or that may have its
// effect twice. It gives up a Post after streams.AdmitTimeout, unless an attempt may have stored
// it, and any request when ctx ends. A request of another node is tried once.
func (s *Streams) Do(ctx context.Context, r streams.Request) (streams.Result, error) {
	if _, err := s.router.AwaitLocal(ctx); err != nil {
		return streams.Result{}, err
	}
	if r.Repeatable() || !s.outlivesChain(r.Log) || rpc.Forwarded(ctx) {
		return s.repeat(ctx, r)
	}
	lent, done := s.identify(r.Log, r.Post)
	if lent == nil {
		return s.repeat(ctx, r)
	}
	defer done()
	r.Post = lent
	result, err := s.repeat(ctx, r)
	if result.Verdict == streams.Duplicate {
		result.Verdict = streams.Stored // by an earlier attempt of this call
	}
	return result, err
}

func (s *Streams) repeat(ctx context.Context, r streams.Request) (streams.Result, error) {
	policy, routing := retries.Post, ctx
	if r.Repeatable() {
		policy = retries.RepeatablePost
	}
	if r.Post != nil {
		var cancel context.CancelFunc
		routing, cancel = context.WithTimeout(ctx, streams.AdmitTimeout)
		defer cancel()
	}
	var result streams.Result
	var uncertain error
	err := policy.Do(func(n int) (err error) {
		switch result, err = s.try(ctx, routing, r, n == 0); {
		case errors.Is(err, api.ErrUncertain):
			uncertain, routing = err, ctx
		case uncertain != nil && errs.Has[*api.BusyError](err):
			return uncertain
		}
		return err
	}, func(n int, err error) error {
		if rpc.Forwarded(ctx) || s.router.cfg.Draining.Err() != nil || policy.Sleep(routing, n) != nil {
			return err
		}
		return nil
	})
	if err != nil && uncertain != nil && !errors.Is(err, api.ErrNotFound) {
		err = uncertain
	}
	return result, err
}

// try makes one attempt. routing bounds the waits before the request is sent to the writer.
func (s *Streams) try(ctx, routing context.Context, r streams.Request, first bool) (result streams.Result, err error) {
	addr := ""
	if !s.router.single() {
		// Any node can tell the state of a log that has no writer, unless it has a time to live
		// and this node takes no logs.
		if owner, _ := s.router.OwnerOf(r.Log); owner != "" || r.Post != nil || r.Renew || !first {
			if addr, err = s.router.writerOf(routing, r.Log); err != nil {
				return result, s.unlessDeleted(routing, r.Log, err)
			}
		}
	}
	if addr == "" {
		result, err = s.router.logs.Streams().Do(ctx, r)
		if err == nil && rpc.Forwarded(ctx) {
			result.History = s.router.HistoryAt(r.Log, result.Tail)
		}
		return result, err
	}
	if rpc.Forwarded(ctx) {
		return result, fmt.Errorf("%w: another node writes the log", api.ErrMoved)
	}
	if r.Wait > 0 {
		select {
		case s.waits <- struct{}{}:
			defer func() { <-s.waits }()
		default:
			s.waitHere(ctx, r)
			r.Wait = 0
		}
	}
	if r.Wait == 0 {
		call := s.calls.HoldFor(listenerbudget.Owner{Tenant: auth.From(ctx).Tenant(), Flow: strconv.FormatUint(uint64(r.Log), 10)}, nil)
		if call.Take(routing, 1) != nil {
			return result, &api.BusyError{What: "too many requests wait for other nodes"}
		}
		defer call.Release()
	}
	if deadline, ok := ctx.Deadline(); ok && r.Wait == 0 {
		longer, cancel := retry.Outlast(ctx, abandonedCallGrace)
		defer cancel()
		ctx, cancel = context.WithDeadline(longer, deadline)
		defer cancel()
	}
	// A paused writer would hold the call for long after its takeover.
	_ = s.router.untilTakeover(ctx, r.Log, addr, true, func(ctx context.Context) error {
		result, err = s.router.peers.Stream(ctx, s.router.calleeAt(addr), r)
		return nil
	})
	// A node that stops ends its calls with ErrClosed, whatever they have done.
	if broken, ok := errors.AsType[*peer.BrokenError](err); r.Post != nil && (ok && broken.Sent || errors.Is(err, api.ErrClosed)) {
		return result, fmt.Errorf("%w: the append was not acknowledged: %v", api.ErrUncertain, err)
	}
	s.router.noteWritersMark(ctx, r.Log, result.History)
	return result, PeerError(err)
}

// unlessDeleted explains why no writer was found for a log.
func (s *Streams) unlessDeleted(ctx context.Context, log fragment.LogID, err error) error {
	if s.router.meta.Confirm(ctx) == nil && !s.router.hasLog(log) {
		return fmt.Errorf("log %d: %w", log, api.ErrDeleted)
	}
	return err
}

// waitHere waits for entries by this node's feed of the writer's chain, which all logs share.
// It sees a close without entries only when the wait is over, and entries only once they are uploaded.
func (s *Streams) waitHere(ctx context.Context, r streams.Request) {
	ctx, cancel := context.WithTimeout(ctx, r.Wait)
	defer cancel()
	if stable, _, err := s.router.logs.Tail(ctx, r.Log, api.Level{AtLeast: r.Tail, Stable: true}); errors.Is(err, api.ErrUnavailable) || stable == r.Tail {
		_ = retry.Sleep(ctx, time.Second) // the writer is asked next, and has the last word
	}
}

// Sweep returns the job that deletes expired logs that this node writes, or that no node does.
func (s *Streams) Sweep() jobs.Job { return s.sweep }

// SweepNow is one round of Sweep.
func (s *Streams) SweepNow() { s.sweep.Round(s.router.cfg.Draining) }

// PeerError turns another node's failure to answer a repeatable peer call into api.ErrUnavailable.
func PeerError(err error) error {
	if errs.Has[*peer.BrokenError](err) || errs.Has[*peer.Error](err) || errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: %w", api.ErrUnavailable, err)
	}
	return err
}
