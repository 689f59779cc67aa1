package wal

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/streams"
)

// errLogClosed refuses a batch for a log that was closed.
var errLogClosed = fmt.Errorf("%w, and takes no more entries", api.ErrLogClosed)

// streamWriter serves the logs that this node writes, and those without a writer.
type streamWriter struct{ s *Service }

// Streams returns the service's side of the HTTP API. It is for package node.
func (s *Service) Streams() streams.Local { return streamWriter{s} }

// Create implements streams.Local.
func (w streamWriter) Create(ctx context.Context, c streams.Creation) (fragment.LogID, error) {
	attributes := c.Attributes.String()
	if c.Source != 0 {
		info, err := w.s.fork(ctx, api.ForkRequest{Source: c.Source, Name: c.Name, At: c.Start}, c.Encrypt, func(config *fsm.LogConfig) { config.Attributes = attributes })
		return info.ID, err
	}
	create := fsm.NewCreateLog(c.Name, fsm.LogConfig{EntryBytesMax: c.EntryBytesMax, Attributes: attributes}, fragment.Micros(time.Now().UnixMicro()))
	create.GetCreateLog().Creator = auth.From(ctx).Creator()
	if _, err := w.s.keys.Assign(ctx, create, c.Encrypt, false); err != nil {
		return 0, err
	}
	r, err := w.s.meta.Propose(ctx, create)
	if err != nil {
		return 0, metadata.Refusal(err)
	}
	return r.Log.ID, nil
}

// Digest implements streams.Local.
func (w streamWriter) Digest(ctx context.Context, log fragment.LogID, digest string) (string, error) {
	return w.s.keys.Digest(ctx, log, digest)
}

// Do implements streams.Writer. Further errors: *api.ElsewhereError.
func (w streamWriter) Do(ctx context.Context, r streams.Request) (res streams.Result, err error) {
	if w.s.cfg.ReadOnly {
		return w.s.doReadOnly(ctx, r)
	}
	pending := ctx
	if r.Post != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, streams.AdmitTimeout)
		defer cancel()
	}
	l, err := w.s.logs.acquire(ctx, r.Log)
	if err != nil {
		return res, err
	}
	defer l.release()
	expires, err := w.expire(ctx, l, r.Renew)
	switch {
	case err != nil:
	case r.Post != nil:
		res, err = w.post(ctx, pending, l, r.Post)
	default:
		if r.Wait > 0 {
			w.wait(ctx, l, r.Tail, r.Wait)
		}
		res, err = w.state(ctx, l)
	}
	res.Expires = expires
	return res, err
}

// state returns the log's tail and whether it is closed, as of the start of the call.
func (w streamWriter) state(ctx context.Context, l *log) (streams.Result, error) {
	if err := w.s.current(ctx, l); err != nil {
		return streams.Result{}, err
	}
	if err := w.s.reads.AwaitOrphans(ctx, l.read); err != nil {
		return streams.Result{}, err
	}
	l.mu.Lock()
	r := streams.Result{Tail: l.read.Durable(), Closed: l.protocols.Closed()}
	end := l.assigned
	c, n := l.chain, l.last
	sealed := c == nil && !l.loaded // sealed in the meantime; what was not durable is gone
	l.mu.Unlock()
	if sealed {
		return streams.Result{}, errLogMoving
	}
	m, err := w.s.meta.Log(l.id)
	if err != nil {
		return streams.Result{}, err
	}
	r.Partitions = m.Partitions()
	r.Skips = w.s.reads.MaySkip(l.read, m)
	if !r.Closed || c == nil {
		stable := l.read.Stable(m, r.Tail)
		r.Unstable = r.Tail - stable
		r.Tail = stable
		return r, nil
	}
	r.Tail = end
	return r, committed(ctx, c, n)
}

// committed waits until fragment n is durable or, on a journal chain, all records so far are.
func committed(ctx context.Context, c *chains.Chain, n uint64) error {
	if err := c.AwaitCommitted(ctx, n); err != nil {
		return fmt.Errorf("%w: the answer is not durable yet: %v", api.ErrUnavailable, err)
	}
	return nil
}

// metadataPause keeps thousands of waiting logs from looking at every change of the metadata.
const metadataPause = 100 * time.Millisecond

// wait returns when the log may have been closed, grown past tail or moved, when its topic has grown, or after the duration most.
func (w streamWriter) wait(ctx context.Context, l *log, tail fragment.LSN, most time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	var pause <-chan time.Time
	var first *chains.Location
	for {
		var changed <-chan struct{}
		if pause == nil {
			changed = w.s.meta.Changed()
		}
		st, err := w.s.chains.Locate(l.id)
		if err != nil || w.s.chains.Elsewhere(st) != nil || first != nil && st.Last != first.Last {
			return
		}
		if first != nil && st.Log.Partitions() != first.Log.Partitions() {
			return
		}
		first = &st
		l.mu.Lock()
		durable, moved := l.read.Watch()
		news := l.read.Stable(st.Log, durable) != tail || l.protocols.Closed() || l.seen != st.Last.Attachment && l.chain == nil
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
		case <-w.s.tasks.Context().Done():
			return
		case <-ctx.Done():
			return
		}
	}
}

var errLogMoving = fmt.Errorf("%w: the log is moving to another writer", api.ErrUnavailable)

// post appends by the rules of package streams. ctx bounds the admission, and pending the wait for the outcome.
func (sw streamWriter) post(ctx, pending context.Context, l *log, p *streams.Post) (result streams.Result, err error) {
	l.mu.Lock()
	limits, generation := l.limits, l.generation
	codec := l.codec
	l.mu.Unlock()
	settled := make(chan error, 1)
	w := &write{log: l, done: func(_ api.Ack, err error) { settled <- err }}
	// The limit may have been lowered since an earlier attempt was stored, so it refuses only a post that would be stored.
	var tooLarge error
	w.batches, tooLarge = p.Batches(limits, codec, generation)
	w.check = func(w *write) verdict {
		// This comes first, because a successor may use the same producer. Its requests would make this one look like a repeat.
		if p.Generation != 0 && (p.Generation != l.generation || l.released) {
			w.err = &api.FencedError{What: "generation", Have: uint64(p.Generation), Want: uint64(l.generation)}
			return verdictRefuse
		}
		result, w.change.Stream = l.protocols.CheckPost(p, l.assigned)
		switch {
		case result.Verdict != streams.Stored:
			w.ack.To = l.assigned // so that the answer says how durable that is
			return verdictAnswer
		case tooLarge != nil:
			w.err = tooLarge
		case l.exclusive() && p.Generation == 0:
			w.err = &api.FencedError{What: "generation", Want: uint64(l.generation)}
		case p.Close && len(l.protocols.Txns().AllOpen()) > 0:
			w.err = errTxnsOpen
		case generation != l.generation:
			var again []fragment.Batch // the same limits and codec give the size that is reserved
			if again, w.err = p.Batches(limits, codec, l.generation); w.err == nil {
				w.batches, generation = again, l.generation
			}
		}
		if w.err != nil {
			return verdictRefuse
		}
		return verdictStore
	}
	if err := sw.s.submit(ctx, w, func() error { return sw.s.offer(ctx, w) }); err != nil {
		return streams.Result{}, err
	}
	select {
	case err = <-settled:
	case <-pending.Done():
		err = pending.Err()
	}
	switch {
	case err == nil:
		result.Time = w.ack.Time
		result.Durability = w.ack.Durability
		return result, nil
	case result.Verdict == streams.Stored: // not ErrMoved, which would have it sent again
		return streams.Result{}, fmt.Errorf("%w: the append was not acknowledged: %v", api.ErrUncertain, err)
	}
	return streams.Result{}, fmt.Errorf("%w: the answer is not durable: %v", api.ErrUnavailable, err)
}
