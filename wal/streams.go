package wal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/auth"
	"github.com/wpd-io/wpd/internal/logtime"
	"github.com/wpd-io/wpd/internal/streams"
	"github.com/wpd-io/wpd/wal/api"
)

// errLogClosed refuses a batch for a log that was closed over HTTP.
var errLogClosed = fmt.Errorf("%w (Stream-Closed), and takes no more entries", api.ErrLogClosed)

// streamLog is what a log has for the Durable Streams protocol. Guarded by log.mu.
type streamLog struct {
	state *fragment.StreamState // as of the assigned tail; nil: there is none

	used    fragment.Micros     // when its time to live last began
	usedIn  fragment.Attachment // the stay that used and expired are of
	expired bool                // it is being deleted, and nothing renews it
}

func (s *streamLog) closed() bool { return s.state != nil && s.state.Closed != 0 }

// streamWriter serves the logs that this node writes, or that nobody does.
type streamWriter struct{ s *Service }

// Streams returns the service's side of the HTTP API. It is for package node.
func (s *Service) Streams() streams.Local { return streamWriter{s} }

// Create implements streams.Local.
func (w streamWriter) Create(ctx context.Context, c streams.Creation) (fragment.LogID, error) {
	attributes := c.Attributes.String()
	if c.Source != 0 {
		info, err := w.s.fork(ctx, api.ForkRequest{Source: c.Source, Name: c.Name, At: c.Start}, func(config *fsm.LogConfig) { config.Attributes = attributes })
		return info.ID, err
	}
	create := fsm.NewCreateLog(c.Name, fsm.LogConfig{EntryBytesMax: c.EntryBytesMax, Attributes: attributes}, fragment.Micros(time.Now().UnixMicro()))
	create.GetCreateLog().Creator = auth.From(ctx).Creator()
	r, err := w.s.proposeAtLevel(ctx, create)
	if err != nil {
		return 0, refusal(err)
	}
	return r.Log.ID, nil
}

// Do implements streams.Writer. Further errors: *api.ElsewhereError.
func (w streamWriter) Do(ctx context.Context, r streams.Request) (res streams.Result, err error) {
	l, err := w.s.log(ctx, r.Log)
	if err != nil {
		return res, err
	}
	expires, err := w.expire(ctx, l, r.Renew)
	switch {
	case err != nil:
	case r.Post != nil:
		res, err = w.post(ctx, l, r.Post)
	default:
		if r.Wait > 0 {
			w.wait(ctx, l, r.Tail, r.Wait)
		}
		res, err = w.state(ctx, l)
	}
	res.Expires = expires
	return res, err
}

// state returns where the log stands, as of the call.
func (w streamWriter) state(ctx context.Context, l *log) (streams.Result, error) {
	if err := w.s.current(ctx, l); err != nil {
		return streams.Result{}, err
	}
	l.mu.Lock()
	r, end, c, n := streams.Result{Tail: l.durable, Closed: l.stream.closed()}, l.assigned, l.chain, l.last
	sealed := c == nil && !l.loaded // meanwhile; what was not durable is gone
	l.mu.Unlock()
	if sealed {
		return streams.Result{}, errChangingHands
	}
	if !r.Closed || c == nil {
		return r, nil
	}
	r.Tail = end
	return r, committed(ctx, c, n)
}

// committed waits until fragment n is durable or, on a journal chain, all records so far are.
func committed(ctx context.Context, c *chain, n uint64) error {
	if err := awaitSettled(ctx, n, c.writer.AfterCommit); err != nil {
		return fmt.Errorf("%w: the answer is not durable yet: %v", api.ErrUnavailable, err)
	}
	return nil
}

// metadataPause keeps thousands of waiting logs from looking at every change of the metadata.
const metadataPause = 100 * time.Millisecond

// wait returns when the log's state may differ from "open, and at tail", or after a time.
func (w streamWriter) wait(ctx context.Context, l *log, tail fragment.LSN, most time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	var pause <-chan time.Time
	var first *stand
	for {
		var changed <-chan struct{}
		if pause == nil {
			changed = w.s.cfg.Meta.Changed()
		}
		st, err := w.s.stand(l.id)
		if err != nil || w.s.elsewhere(st) != nil || first != nil && st.last != first.last {
			return
		}
		first = &st
		l.mu.Lock()
		news, moved := l.durable != tail || l.stream.closed() || l.seen != st.last.Attachment && l.chain == nil, l.moved
		l.mu.Unlock()
		if news {
			return
		}
		select {
		case <-moved:
		case <-changed:
			pause = time.After(metadataPause)
		case <-pause:
			pause = nil
		case <-w.s.ctx.Done():
			return
		case <-ctx.Done():
			return
		}
	}
}

// posting is one post on its way into a chain.
type posting struct {
	*streams.Post
	log     *log
	batches []fragment.Batch
	result  streams.Result
	done    func(api.Ack, error)
	ack     api.Ack
	journal *chain // the journal chain that took the batches; nil: none did
	trace   *appendTrace
}

func (w streamWriter) post(ctx context.Context, l *log, post *streams.Post) (_ streams.Result, err error) {
	l.mu.Lock()
	limits, generation := l.limits, l.generation
	l.mu.Unlock()
	p := &posting{Post: post, log: l, trace: traceOf(ctx)}
	if p.batches, err = post.Batches(limits, generation); err != nil {
		return streams.Result{}, err
	}
	var first api.AppendRequest
	size := 0
	for i, b := range p.batches {
		if size += b.Len(); i == 0 {
			first.Batch = b
		}
	}
	settled := make(waiter, 1)
	err = w.s.counted(ctx, first, func(_ api.Ack, err error) { settled <- err },
		func(ctx context.Context, _ api.AppendRequest, done func(api.Ack, error)) error {
			p.done = done
			return w.s.offer(ctx, l, size, p.decide)
		})
	if err != nil {
		return streams.Result{}, err
	}
	select {
	case err = <-settled:
	case <-ctx.Done():
		err = ctx.Err()
	}
	switch stored := p.result.Verdict == streams.Stored; {
	case err != nil && stored: // not ErrMoved, which would have it sent again
		return streams.Result{}, fmt.Errorf("%w: the append was not acknowledged: %v", api.ErrUncertain, err)
	case err != nil:
		return streams.Result{}, fmt.Errorf("%w: the answer is not durable: %v", api.ErrUnavailable, err)
	case stored && len(p.batches) > 1: // counted saw the first batch
		m := w.s.metrics
		m.batches.Add(uint64(len(p.batches) - 1))
		m.entries.Add(uint64(len(p.Messages) - first.Batch.Count()))
		m.bytes.Add(uint64(size - first.Batch.Len()))
	}
	return p.result, nil
}

// decide is log.decide for a post.
func (p *posting) decide(c *chain, sure bool) (d decided, err error) {
	l := p.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if d, err := l.obstacle(c); d != decidedTaken {
		return d, err
	}
	var change *fragment.StreamState
	p.result, change = streams.Decide(l.stream.state, l.assigned, p.Post)
	switch stored := p.result.Verdict == streams.Stored; {
	case (!stored || l.exclusive()) && !sure:
		return decidedUnsure, nil
	case stored && l.exclusive():
		return decidedAnswered, &api.FencedError{What: "generation", Want: uint64(l.generation)}
	case !stored:
		now, err := c.writer.AfterCommit(l.last, p)
		if err != nil {
			return decidedOver, err
		}
		if now {
			p.done(api.Ack{}, nil)
		}
		return decidedAnswered, nil
	case len(p.batches) > 0 && p.batches[0].Generation() != l.generation:
		if p.batches, err = p.Batches(l.limits, l.generation); err != nil {
			return decidedAnswered, err
		}
	}
	clock := time.Now()
	state := fragment.LogState{Log: l.id, Attachment: l.attachment, End: l.assigned, Time: l.time, Stream: change}
	size := 0
	for _, b := range p.batches {
		state.Time = max(state.Time, fragment.Micros(clock.UnixMicro()))
		b.Stamp(fragment.Stamp{Log: l.id, Attachment: l.attachment, Epoch: c.epoch, From: state.End, Time: state.Time})
		state.End, size = b.To(), size+b.Len()
	}
	p.ack = api.Ack{From: l.assigned, To: state.End, Time: state.Time}
	if c.journal != nil {
		p.journal, p.ack.Durability = c, api.DurabilityJournal
	}
	n, err := c.writer.AppendAtomic(state, p.batches, p.trace.waiter(c, p))
	if err != nil {
		p.journal = nil
		return decidedOver, err
	}
	l.assigned, l.time, l.last = state.End, state.Time, n
	l.stream.state = l.stream.state.Merge(change)
	l.countLocked(clock, uint64(p.ack.To-p.ack.From), size)
	c.taken.Add(uint64(size))
	if p.Close {
		l.wakeLocked() // the tail may never move again
	}
	return decidedTaken, nil
}

// Settled implements segment.Waiter.
func (p *posting) Settled(err error) {
	if l := p.log; err == nil && p.journal != nil {
		l.mu.Lock()
		if l.chain == p.journal {
			l.recent, l.durable = append(l.recent, p.batches...), p.ack.To
			l.wakeLocked()
		}
		l.mu.Unlock()
	}
	if err != nil {
		err = overError(err)
	}
	p.done(p.ack, err)
}

// expire deletes the log if it has expired, and returns api.ErrDeleted then. So no one sees
// it again, whatever the next writer's clock says. Otherwise it returns when it will expire.
func (w streamWriter) expire(ctx context.Context, l *log, renew bool) (fragment.Micros, error) {
	m, err := w.s.meta(l.id)
	if err != nil || !streams.MayExpire(m.Config.Attributes) {
		return 0, err
	}
	a, err := streams.ParseAttributes(m.Config.Attributes)
	if err != nil {
		return 0, err
	}
	_, held := m.LowestHold()
	at := a.Expiry(0)
	expired := !held && at <= fragment.Micros(time.Now().UnixMicro())
	if a.TTL != nil {
		if at, expired, err = w.use(ctx, l, m, a, renew); err != nil {
			return 0, err
		}
	}
	if !expired {
		return at, nil
	}
	switch err := w.s.Delete(ctx, l.id); {
	case typed[*api.HeldError](err):
		return at, nil
	case err != nil && !errors.Is(err, api.ErrNotFound):
		return 0, harmless(err)
	}
	return 0, fmt.Errorf("log %q has expired: %w", l.name, api.ErrDeleted)
}

// use looks at the time to live of a log, which only its writer knows, and may renew it.
func (w streamWriter) use(ctx context.Context, l *log, m *fsm.Log, a streams.Attributes, renew bool) (at fragment.Micros, expired bool, err error) {
	turn := l.visit()
	c, err := w.s.attached(ctx, l, turn)
	if err != nil {
		return 0, false, err
	}
	at, expired, n, err := l.use(c, m, a, renew)
	switch {
	case err != nil:
	case expired: // a node that was taken over knows nothing of later renewals
		var sure bool
		if sure, err = w.s.confirmed(ctx, l, c); err == nil && !sure {
			err = errChangingHands
		}
	case n != 0:
		err = committed(ctx, c, n)
	}
	return at, expired, err
}

var errChangingHands = fmt.Errorf("%w: the log is changing hands", api.ErrUnavailable)

// use returns, in n, the fragment that stores the renewal; 0: it needs no storing.
func (l *log) use(c *chain, m *fsm.Log, a streams.Attributes, renew bool) (at fragment.Micros, expired bool, n uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.chain != c || l.shut != nil {
		return 0, false, 0, errChangingHands
	}
	s, now := &l.stream, fragment.Micros(time.Now().UnixMicro())
	stored := max(m.Created, l.time)
	if s.state != nil {
		stored = max(stored, s.state.Used)
	}
	if s.usedIn != l.attachment {
		s.used, s.usedIn, s.expired = min(now, stored+a.RenewalStep()), l.attachment, false
	}
	appended := l.time
	if logtime.Ahead(appended, now) {
		appended = now - fragment.Micros(time.Since(l.load.at).Microseconds())
	}
	at = a.Expiry(max(s.used, appended))
	if s.expired = len(m.Holds) == 0 && (s.expired || now > at); s.expired || !renew {
		return at, s.expired, 0, nil
	}
	if now > stored+a.RenewalStep() {
		change := &fragment.StreamState{Used: now}
		n, err = c.writer.Note(nil, fragment.LogState{Log: l.id, Attachment: l.attachment, End: l.assigned, Time: l.time, Stream: change})
		if err != nil {
			return 0, false, 0, errChangingHands
		}
		s.state, l.last = s.state.Merge(change), n
	}
	s.used = now
	return a.Expiry(now), false, n, nil
}
