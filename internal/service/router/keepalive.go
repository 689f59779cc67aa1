package router

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/streams"
)

// KeepAlive renews a log's time to live, if it has one. It is for a reader that waits at the tail without an open
// read. It does not wait.
func (s *Router) KeepAlive(log fragment.LogID) { s.alive.Touch(log) }

// keepingAlive returns a stream that renews its log's time to live until it is closed.
func (s *Router) keepingAlive(ctx context.Context, log fragment.LogID, stream api.Stream) api.Stream {
	if !readRenews(ctx) {
		return stream
	}
	release := s.alive.Hold(ctx, log)
	if release == nil {
		return stream
	}
	read := renewingRead{Stream: stream, release: release}
	if planner, _ := stream.(logservice.Planner); planner != nil {
		return plannedRenewingRead{renewingRead: read, Planner: planner}
	}
	return read
}

// readRenews reports whether a read renews times to live. A forwarded one leaves that to the client's node, and a signed
// link changes nothing.
func readRenews(ctx context.Context) bool { return !rpc.Forwarded(ctx) && !auth.From(ctx).ByLink() }

type renewingRead struct {
	api.Stream
	release func()
}

type plannedRenewingRead struct {
	renewingRead
	logservice.Planner
}

// ReadsAt implements logservice.Routed.
func (r renewingRead) ReadsAt() string { return logservice.ReadsAt(r.Stream) }

func (r renewingRead) Close() error {
	r.release()
	return r.Stream.Close()
}

type renewingPrefixRead struct {
	api.PrefixStream
	release func()
}

func (r renewingPrefixRead) Close() error {
	r.release()
	return r.PrefixStream.Close()
}

const (
	// renewalsAtOnce lets renewals share a write, and leaves a part of the forwarded calls to the HTTP API.
	renewalsAtOnce = 64
	// firstRenewalWait bounds how long a read waits for its renewal, so that it is served in an outage too.
	// Without any wait, a process that reads once and exits would renew nothing.
	firstRenewalWait = time.Second
	// retryPause follows a renewal that has failed.
	retryPause = time.Second
	// periodMin is for a time to live of 0.
	periodMin = 100 * time.Millisecond
)

// keepAlive renews the time to live of the streams that the node's clients read: each once in a period, however many reads
// it has. The HTTP API needs none of it, because it asks the log's writer for each read anyway. Safe for concurrent use.
type keepAlive struct {
	life   context.Context
	writer streams.Writer
	meta   Meta
	logger *slog.Logger

	mu      sync.Mutex
	logs    map[fragment.LogID]*keptLog
	due     []*keptLog
	workers int
}

// keptLog is due, is being renewed, or waits for the end of its period.
type keptLog struct {
	id     fragment.LogID
	period time.Duration
	tried  chan struct{} // closed after the first renewal

	// Guarded by keepAlive.mu.
	readers int
	read    bool // since the last renewal began
}

// newKeepAlive returns a keepAlive that works until life ends.
func newKeepAlive(life context.Context, w streams.Writer, meta Meta, logger *slog.Logger) *keepAlive {
	return &keepAlive{life: life, writer: w, meta: meta, logger: logger, logs: make(map[fragment.LogID]*keptLog)}
}

// Touch counts a read of a log, and does not wait.
func (k *keepAlive) Touch(id fragment.LogID) {
	if x := k.acquireByID(id); x != nil {
		k.release(x)
	}
}

// Hold keeps a log alive until release is called. release is idempotent, and nil if the log has no time to live.
func (k *keepAlive) Hold(ctx context.Context, id fragment.LogID) (release func()) {
	x := k.acquireByID(id)
	if x == nil {
		return nil
	}
	awaitRenewals(ctx, map[fragment.LogID]*keptLog{id: x})
	return sync.OnceFunc(func() { k.release(x) })
}

// HoldPrefix keeps the logs of a prefix alive, also later ones, until release is called. release is idempotent.
func (k *keepAlive) HoldPrefix(ctx context.Context, prefix string) (release func()) {
	p := &heldPrefix{keeper: k, prefix: prefix, logs: make(map[fragment.LogID]*keptLog)}
	changed := p.update()
	awaitRenewals(ctx, p.logs)
	holding, release := context.WithCancel(k.life)
	go func() {
		for {
			select {
			case <-changed:
				changed = p.update()
			case <-holding.Done():
				for _, x := range p.logs {
					k.release(x)
				}
				return
			}
		}
	}()
	return release
}

type heldPrefix struct {
	keeper *keepAlive
	prefix string
	mark   fsm.Mark
	logs   map[fragment.LogID]*keptLog
}

// update holds the prefix's new logs, and releases the deleted ones. It returns the signal of the next change.
func (p *heldPrefix) update() <-chan struct{} {
	k := p.keeper
	signal := k.meta.Changed()
	added := make(map[fragment.LogID]*fsm.Log)
	deleted := make(map[fragment.LogID]bool)
	consider := func(id fragment.LogID, l *fsm.Log) {
		held := p.logs[id] != nil
		switch {
		case l == nil && held:
			deleted[id] = true
		case l != nil && !held && strings.HasPrefix(l.Name, p.prefix) && streams.MayExpire(l.Config.Attributes):
			added[id] = l
		}
	}
	var scan bool
	k.meta.View(func(m *fsm.State) {
		changed, all, next := fsm.ChangedLogs(m, p.mark)
		p.mark = next
		scan = all
		if all {
			return
		}
		for id, l := range changed {
			consider(id, l)
		}
	})
	if scan {
		fsm.ScanLogs(k.meta.View, p.prefix, func(_ *fsm.State, l *fsm.Log) bool {
			consider(l.ID, l)
			return true
		})
	}
	for _, l := range added {
		if x := k.acquire(l); x != nil {
			p.logs[l.ID] = x
		}
	}
	for id := range deleted {
		k.release(p.logs[id])
		delete(p.logs, id)
	}
	return signal
}

func awaitRenewals(ctx context.Context, logs map[fragment.LogID]*keptLog) {
	ctx, cancel := context.WithTimeout(ctx, firstRenewalWait)
	defer cancel()
	for _, x := range logs {
		select {
		case <-x.tried:
		case <-ctx.Done():
			return
		}
	}
}

func (k *keepAlive) acquireByID(id fragment.LogID) *keptLog {
	var l *fsm.Log
	k.meta.View(func(m *fsm.State) { l, _ = m.Log(id) })
	if l == nil || !streams.MayExpire(l.Config.Attributes) {
		return nil
	}
	return k.acquire(l)
}

// acquire adds a reader to a log. It returns nil if the log has no time to live.
func (k *keepAlive) acquire(l *fsm.Log) *keptLog {
	a, err := streams.ParseAttributes(l.Config.Attributes)
	if err != nil || a.TTL == nil { // such a log does not expire for lack of use
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	x := k.logs[l.ID]
	if x == nil {
		x = &keptLog{id: l.ID, period: periodOf(a), tried: make(chan struct{})}
		k.logs[l.ID] = x
		k.enqueueLocked(x)
	}
	x.readers++
	return x
}

// periodOf lets two renewals fail before a stream expires, and delays its expiry no more than a restart does.
func periodOf(a streams.Attributes) time.Duration {
	third := time.Duration(*a.TTL) * time.Second / 3
	step := time.Duration(a.RenewalStep()) * time.Microsecond
	return max(min(third, step), periodMin)
}

func (k *keepAlive) release(x *keptLog) {
	k.mu.Lock()
	defer k.mu.Unlock()
	x.readers--
	x.read = true
}

func (k *keepAlive) enqueueLocked(x *keptLog) {
	k.due = append(k.due, x)
	if k.workers < renewalsAtOnce {
		k.workers++
		go k.work()
	}
}

func (k *keepAlive) work() {
	for x := k.takeDue(); x != nil; x = k.takeDue() {
		pause, exists := k.renew(x)
		select {
		case <-x.tried:
		default:
			close(x.tried)
		}
		time.AfterFunc(pause, func() { k.endPeriod(x, exists) })
	}
}

// takeDue returns the next log to renew. It returns nil if there is none, and the worker must end.
func (k *keepAlive) takeDue() *keptLog {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.due) == 0 {
		k.due = nil
		k.workers--
		return nil
	}
	x := k.due[0]
	k.due = k.due[1:]
	x.read = false
	return x
}

// renew returns the pause before the next renewal, and whether the log may still exist.
func (k *keepAlive) renew(x *keptLog) (pause time.Duration, exists bool) {
	ctx, cancel := context.WithTimeout(k.life, streams.AdmitTimeout)
	defer cancel()
	_, err := k.writer.Do(ctx, streams.Request{Log: x.id, Renew: true})
	switch {
	case err == nil:
		return x.period, true
	case errors.Is(err, api.ErrNotFound):
		return 0, false
	}
	k.logger.Debug("renew the time to live of a log that is read", "log", x.id, "err", err)
	return min(x.period, retryPause), true
}

func (k *keepAlive) endPeriod(x *keptLog, exists bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	inUse := x.readers > 0 || x.read
	if inUse && exists && k.life.Err() == nil {
		k.enqueueLocked(x)
		return
	}
	delete(k.logs, x.id)
}
