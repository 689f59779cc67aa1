// Package router takes each call of a front end to the node that can serve it. What only a
// log's writer can do is forwarded there, through hand-overs and take-overs; everything else is
// done locally. A call that another node has forwarded is answered here, or with an
// *api.ElsewhereError: it is never forwarded again.
package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/waits"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/peer"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retries"
)

// Meta is the replicated metadata. The contracts are those of cluster.Member.
type Meta interface {
	View(func(*fsm.State))
	Changed() <-chan struct{}
	Confirm(ctx context.Context) error
	Place(ctx context.Context, log fragment.LogID) (identity string, err error)
	Identity() string
	Ages(identity string) (time.Duration, bool)
}

// Config configures a Router.
type Config struct {
	Draining context.Context // ends when the node begins to close
	Closing  context.Context // ends when the node stops waiting for calls
	LeaseTTL time.Duration
	Zone     string
	Logger   *slog.Logger
	// Superseded says why a newer instance or a recovery has replaced the node, and returns nil before that.
	// It is called only after Start, and may be nil.
	Superseded func() error
	// Verdicts returns the sick nodes by identity. It is called only after Start.
	Verdicts func() map[string]health.Verdict
	// ErrRefused is what the error of Meta.Place matches if no node can take the log.
	ErrRefused error
}

// Router implements logservice.Router. Calls wait for Start. Safe for concurrent use.
type Router struct {
	cfg     Config
	meta    Meta
	peers   *peer.Client // nil on a single node, where every call goes straight to logs
	logs    *wal.Service
	started chan struct{} // closed once logs and history are set

	waiting struct { // see SetWaiting
		sync.Mutex
		reason  string
		changed waits.Signal
	}

	serving context.Context // ends with Refuse, whose error is its cause
	refuse  context.CancelCauseFunc

	withdrawal health.Withdrawal

	history     positions.History
	incarnation uint64 // the id of the current one
	marksAhead  marksAhead

	streams *Streams
	alive   *keepAlive
	topics  *Topics
	remotes remotes
	routes  routes
	queues  queues
	txns    transacting
	trash   trashing
}

var _ logservice.Router = (*Router)(nil)

// New returns the router of a single node. Its listeners need it before the node's other
// parts exist, so those are added by SetPeers, SetMeta and Start.
func New(c Config) *Router {
	s := &Router{cfg: c, started: make(chan struct{})}
	s.serving, s.refuse = context.WithCancelCause(context.Background())
	s.streams = &Streams{router: s, calls: newForwardedCalls(), waits: make(chan struct{}, forwardedWaitsMax)}
	s.topics = &Topics{router: s}
	s.topics.queues.init()
	s.topics.joining.init()
	return s
}

// SetPeers makes the node one of several. Call it before SetMeta, and Close in the end.
func (s *Router) SetPeers(peers *peer.Client, dialer rpc.Dialer) {
	s.peers = peers
	s.remotes.init(s.cfg.Closing, client.Config{Forwarded: true, Callee: s.identityAt, Zone: s.cfg.Zone, Dialer: dialer, Logger: s.cfg.Logger})
	s.routes.init(s.remotes.drop, s.watchRoute)
	s.queues.init()
}

// SetMeta must be called before gRPC calls arrive, and before Start.
func (s *Router) SetMeta(m Meta) {
	s.meta = m
	s.streams.sweep = sweepJob(s.streams, m, s.cfg.Logger)
	s.alive = newKeepAlive(s.cfg.Draining, s.streams, m, s.cfg.Logger)
}

// Start lets calls through to the node's logs.
func (s *Router) Start(logs *wal.Service, history positions.History) {
	s.logs = logs
	s.history = history
	s.incarnation = history.Current()
	s.topics.own = logs.Topics()
	logs.Reads().SetSettle(s.txns.settle)
	logs.Reads().SetTransactionIDs(s.openTransactions)
	logs.SetTrashNode(s.trash.node)
	s.topics.start(func() { close(s.started) })
}

// Refuse makes all further calls fail with err, and ends the reads at other nodes.
func (s *Router) Refuse(err error) { s.refuse(err) }

// Withdrawal returns the signals with which the front ends send their clients away from a sick node. They do not
// concern the node's own client, which has no other node to go to.
func (s *Router) Withdrawal() *health.Withdrawal { return &s.withdrawal }

// Close ends the calls to other nodes. No new call may arrive.
func (s *Router) Close() error {
	err := s.remotes.close()
	s.queues.wait()
	s.topics.queues.wait()
	s.topics.joining.wait()
	return err
}

func (s *Router) single() bool { return s.peers == nil }

// Streams returns the calls of the HTTP API.
func (s *Router) Streams() *Streams { return s.streams }

// Remote returns the log service of the node at addr. It needs SetPeers.
func (s *Router) Remote(ctx context.Context, addr string) (*client.Service, error) {
	return s.remotes.at(ctx, addr)
}

// Local returns the node's own logs, or nil before Start. Until then the node's other
// parts must not be used either, except the metadata by gRPC calls.
func (s *Router) Local() *wal.Service {
	select {
	case <-s.started:
		return s.logs
	default:
		return nil
	}
}

// SetWaiting says why Start may be far off, so that calls fail with that reason instead of waiting. "" ends that.
func (s *Router) SetWaiting(reason string) {
	s.waiting.Lock()
	defer s.waiting.Unlock()
	s.waiting.reason = reason
	s.waiting.changed.Fire()
}

func (s *Router) waitReason() (reason string, changed <-chan struct{}) {
	s.waiting.Lock()
	defer s.waiting.Unlock()
	return s.waiting.reason, s.waiting.changed.Wait()
}

// Starting says why the node can do nothing before Start.
func (s *Router) Starting() string {
	reason, _ := s.waitReason()
	return cmp.Or(reason, "the node is starting")
}

// AwaitLocal is Local, but waits for Start.
func (s *Router) AwaitLocal(ctx context.Context) (*wal.Service, error) {
	if s.serving.Err() != nil {
		return nil, context.Cause(s.serving)
	}
	if logs := s.Local(); logs != nil {
		return logs, nil
	}
	reason, changed := s.waitReason()
	if reason != "" {
		return nil, fmt.Errorf("%w: %s", api.ErrUnavailable, reason)
	}
	select {
	case <-s.started:
		return s.logs, nil
	case <-changed:
		return s.AwaitLocal(ctx)
	case <-s.cfg.Draining.Done():
		return nil, api.ErrClosed
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %s: %w", api.ErrUnavailable, s.Starting(), ctx.Err())
	}
}

// writerOf returns the address of a log's writer, which the leader chooses if there is
// none; empty: this node. The sender of a forwarded call has asked already. But it may not
// know yet of a hand-over, which it must not undo, so the log's last writer asks again.
func (s *Router) writerOf(ctx context.Context, log fragment.LogID) (addr string, err error) {
	if addr, ok := s.knownWriter(ctx, log); ok {
		return addr, nil
	}
	identity, addr := s.OwnerOf(log)
	if identity == "" {
		ctx, cancel := withLeaderTimeout(ctx)
		defer cancel()
		if identity, err = s.meta.Place(ctx, log); err != nil {
			return "", s.notPlaced(ctx, log, err)
		}
		addr = s.AddressOf(identity)
	}
	switch {
	case identity == s.meta.Identity():
		return "", nil
	case rpc.Forwarded(ctx):
		return "", &api.ElsewhereError{Node: identity, Addr: addr}
	case addr == "":
		return "", fmt.Errorf("%w: node %s, which writes log %d, has no address", api.ErrUnavailable, identity, log)
	}
	return addr, nil
}

// notPlaced explains why a log got no writer. A deleted or unknown log never gets one, so its callers must not try again.
func (s *Router) notPlaced(ctx context.Context, log fragment.LogID, cause error) error {
	confirmed := !s.hasLog(log) && s.meta.Confirm(ctx) == nil // this node may lag behind the log's creation
	if _, err := s.Limits(log); errors.Is(err, api.ErrDeleted) {
		return err
	}
	if confirmed && !s.hasLog(log) {
		return fmt.Errorf("log %d: %w", log, api.ErrNotFound)
	}
	return fmt.Errorf("%w: choose a node to write log %d: %w", api.ErrUnavailable, log, cause)
}

// leaderTimeout bounds a forwarded call's wait for the leader. Its sender may reach a
// leader that this node does not, and learn of another writer.
const leaderTimeout = 5 * time.Second

// withLeaderTimeout bounds a question to the leader, if the call was forwarded.
func withLeaderTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if !rpc.Forwarded(ctx) {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, leaderTimeout)
}

// knownWriter is writerOf without asking the leader. False: no writer or address is known.
func (s *Router) knownWriter(ctx context.Context, log fragment.LogID) (addr string, ok bool) {
	identity, addr := s.OwnerOf(log)
	if identity == s.meta.Identity() || rpc.Forwarded(ctx) && (identity != "" || !s.wroteLast(log)) {
		return "", true
	}
	return addr, addr != ""
}

// awaitMove pauses after attempt n, which found that the log has moved, or returns the error
// to give up with. A forwarded call is retried once, with current metadata.
func (s *Router) awaitMove(ctx context.Context, n int, err error) error {
	switch {
	case rpc.Forwarded(ctx) && n > 0:
		return err
	case rpc.Forwarded(ctx): // its sender may know more than this node did
		ctx, cancel := withLeaderTimeout(ctx)
		defer cancel()
		if unsure := s.meta.Confirm(ctx); unsure != nil {
			return err
		}
		return nil
	}
	t := time.NewTimer(retries.AtWriter.Pause(n))
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-s.cfg.Closing.Done():
		return api.ErrClosed
	case <-ctx.Done():
		return fmt.Errorf("%w: the log is being handed over: %w", api.ErrUnavailable, ctx.Err())
	}
}

// route calls try with the address of a log's writer, and again whenever the log has moved.
func (s *Router) route(ctx context.Context, log fragment.LogID, try func(addr string) error) error {
	return retries.AtWriter.Do(func(int) error {
		addr, err := s.writerOf(ctx, log)
		if err != nil {
			return retries.Final(err)
		}
		return try(addr)
	}, func(n int, err error) error { return s.awaitMove(ctx, n, err) })
}

// writer is the calls that only a log's writer serves: a *wal.Service or a *client.Service.
type writer interface {
	OpenProducer(ctx context.Context, r api.OpenRequest) (api.Opened, error)
	CloseProducer(ctx context.Context, log fragment.LogID, id fragment.ProducerID, epoch fragment.ProducerEpoch) error
	ReleaseExclusive(ctx context.Context, log fragment.LogID) error
	DeleteProducer(ctx context.Context, log fragment.LogID, name string) error
	Delete(ctx context.Context, r logservice.Delete) error
}

// atWriter calls f with a log's writer. If that is another node and the log is taken over
// from it meanwhile, f is cancelled, and a repeatable f is called again with the next writer.
func (s *Router) atWriter(ctx context.Context, log fragment.LogID, repeatable bool, f func(context.Context, writer) error) error {
	logs, err := s.AwaitLocal(ctx)
	if err != nil {
		return err
	}
	if s.single() {
		return s.Explain(f(ctx, logs))
	}
	err = s.route(ctx, log, func(addr string) error {
		if addr == "" {
			return f(ctx, logs)
		}
		return s.untilTakeover(ctx, log, addr, repeatable, func(ctx context.Context) error {
			at, err := s.remotes.at(ctx, addr)
			if err != nil {
				return err
			}
			return f(ctx, at)
		})
	})
	return s.Explain(err)
}
