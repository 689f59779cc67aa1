package router

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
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

// readKeepingAlive opens a stream that renews its log's time to live until it is closed. It deletes a log that has expired.
func (s *Router) readKeepingAlive(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
	if _, err := s.AwaitLocal(ctx); err != nil {
		return nil, err
	}
	if !readRenews(ctx) {
		return s.openRead(ctx, r)
	}
	release, err := s.alive.Hold(ctx, r.Log, r.Follow)
	if err != nil {
		return nil, err
	}
	if release == nil {
		return s.openRead(ctx, r)
	}
	stream, err := s.openRead(ctx, r)
	if err != nil {
		release()
		return nil, err
	}
	read := renewingRead{Stream: stream, release: release}
	if planner, _ := stream.(logservice.Planner); planner != nil {
		return plannedRenewingRead{renewingRead: read, Planner: planner}, nil
	}
	return read, nil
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
	// ttlCheckEvery is how often the node looks whether a log that is being read has got another time to live.
	ttlCheckEvery = streams.ChangeGrace / 3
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
	id      fragment.LogID
	tried   chan struct{} // closed after the first renewal
	deleted atomic.Bool

	// Guarded by keepAlive.mu.
	period  time.Duration // 0: the log needs no renewal at present
	readers int
	read    bool // since the last renewal began
}

// newKeepAlive returns a keepAlive that works until life ends.
func newKeepAlive(life context.Context, w streams.Writer, meta Meta, logger *slog.Logger) *keepAlive {
	return &keepAlive{life: life, writer: w, meta: meta, logger: logger, logs: make(map[fragment.LogID]*keptLog)}
}

// Touch counts a read of a log, and does not wait.
func (k *keepAlive) Touch(id fragment.LogID) {
	if x := k.acquire(k.logOf(id), false); x != nil {
		k.release(x)
	}
}

// Hold keeps a log alive until release is called. release is idempotent, and nil if there is nothing to do. A reader
// that follows needs it for any log, which may get a time to live later. Errors: api.ErrDeleted.
func (k *keepAlive) Hold(ctx context.Context, id fragment.LogID, follows bool) (release func(), _ error) {
	x := k.acquire(k.logOf(id), follows)
	if x == nil {
		return nil, nil
	}
	awaitRenewals(ctx, map[fragment.LogID]*keptLog{id: x})
	if x.deleted.Load() { // this node's metadata may not show that yet
		k.release(x)
		return nil, fmt.Errorf("log %d: %w", id, api.ErrDeleted)
	}
	return sync.OnceFunc(func() { k.release(x) }), nil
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
		if x := k.acquire(l, false); x != nil {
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

// logOf returns nil if the node knows no such log.
func (k *keepAlive) logOf(id fragment.LogID) (l *fsm.Log) {
	k.meta.View(func(m *fsm.State) { l, _ = m.Log(id) })
	return l
}

// acquire adds a reader to a log. Without always, it returns nil if the log needs no renewal at present.
func (k *keepAlive) acquire(l *fsm.Log, always bool) *keptLog {
	period := periodOf(l)
	if l == nil || period == 0 && !always {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	x := k.logs[l.ID]
	if x == nil || x.period != period { // the earlier one goes on for its own readers
		x = &keptLog{id: l.ID, period: period, tried: make(chan struct{})}
		k.logs[l.ID] = x
		if period == 0 {
			close(x.tried)
		}
		k.beginPeriodLocked(x)
	}
	x.readers++
	return x
}

// periodOf returns how often a log is renewed while it is read; 0: not at all. l may be nil. A period lets two renewals
// fail before the log expires, and delays its expiry no more than a restart does.
func periodOf(l *fsm.Log) time.Duration {
	if l == nil || !streams.MayExpire(l.Config.Attributes) {
		return 0
	}
	a, err := streams.ParseAttributes(l.Config.Attributes)
	if err != nil {
		return 0 // a request over HTTP reports it
	}
	if a.TTL == nil {
		expired := len(l.Holds) == 0 && a.Expiry(0) <= fragment.Micros(time.Now().UnixMicro())
		if expired {
			return retryPause // the renewal makes the log's writer delete it
		}
		return 0
	}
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

func (k *keepAlive) beginPeriodLocked(x *keptLog) {
	if x.period == 0 {
		k.await(x, time.Now().Add(ttlCheckEvery))
		return
	}
	k.due = append(k.due, x)
	if k.workers < renewalsAtOnce {
		k.workers++
		go k.work()
	}
}

func (k *keepAlive) work() {
	for x := k.takeDue(); x != nil; x = k.takeDue() {
		k.mu.Lock()
		pause := x.period
		k.mu.Unlock()
		if !k.renew(x) {
			pause = min(pause, retryPause)
		}
		select {
		case <-x.tried:
		default:
			close(x.tried)
		}
		k.await(x, time.Now().Add(pause))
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

// renew reports whether the log's writer has renewed it.
func (k *keepAlive) renew(x *keptLog) bool {
	ctx, cancel := context.WithTimeout(k.life, streams.AdmitTimeout)
	defer cancel()
	_, err := k.writer.Do(ctx, streams.Request{Log: x.id, Renew: true})
	if errors.Is(err, api.ErrDeleted) {
		x.deleted.Store(true)
	} else if err != nil {
		k.logger.Debug("renew the time to live of a log that is read", "log", x.id, "err", err)
	}
	return err == nil
}

// await ends a log's period at a time, or as soon as the log needs another period. It does not wait.
func (k *keepAlive) await(x *keptLog, end time.Time) {
	time.AfterFunc(min(time.Until(end), ttlCheckEvery), func() {
		l := k.logOf(x.id)
		period := periodOf(l)
		k.mu.Lock()
		defer k.mu.Unlock()
		lasts := l != nil && !x.deleted.Load() && k.life.Err() == nil
		inUse := x.readers > 0 || x.read && period != 0
		switch {
		case lasts && period == x.period && time.Now().Before(end):
			k.await(x, end)
		case lasts && inUse:
			x.period = period
			k.beginPeriodLocked(x)
		case k.logs[x.id] == x:
			delete(k.logs, x.id)
		}
	})
}
