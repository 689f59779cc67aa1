package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/txn"
)

// repeatedTxnsMax is up to how many open transactions every batch of one repeats the log's state, so that
// lost fragments cannot hide where it began. A larger state is stored only when it changes.
const repeatedTxnsMax = 16

var errTxnsOpen = &api.BusyError{What: "the log cannot be closed while a transaction is open in it", RetryAfter: time.Second}

// participant implements txn.Logs.
type participant struct{ s *Service }

// Transactions returns the service's part in transactions. It is for package node.
func (s *Service) Transactions() txn.Logs { return participant{s} }

// membership is the transaction of a write.
type membership struct {
	txn.Producer
	join txn.Join // nil: there is none
	// generation is that of the exclusive writer that makes the write; 0: none does.
	generation fragment.Generation

	// Set if the write may open the transaction.
	ticket     *txn.Ticket
	grant      txn.Grant
	attachment fragment.Attachment // an End under another one has not seen the ticket
}

// isFenced reports whether the log's generation keeps the write out. l.mu is held.
//
// The commit needs no such check. A part that was admitted lies before the tail at which the next exclusive writer
// opens, so that writer's linearizable read waits for its outcome.
func (m *membership) isFenced(l *log) bool {
	if m.generation == 0 {
		return l.exclusive()
	}
	return m.generation != l.generation
}

// admit is the last check of a write. It puts the batches into the producer's open transaction, or
// opens that. It refuses with errWouldWait if the coordinator must be asked first.
func (m *membership) admit(w *write) verdict {
	l := w.log
	o, open := l.protocols.Txns().Find(m.ID)
	w.change.Txns = nil
	switch {
	case open && m.join == nil:
		w.err = fmt.Errorf("%w: producer %d has an open transaction, and the batch is not marked as transactional", api.ErrInvalid, m.ID)
	case m.join == nil:
		return verdictStore
	case open && o.Epoch == m.Epoch:
		if len(l.protocols.Txns().Open) <= repeatedTxnsMax {
			w.change.Txns = l.protocols.Txns()
		}
	case m.ticket == nil:
		w.err = errWouldWait
		return verdictDefer
	case open, m.attachment != l.attachment, !m.ticket.Allows(m.grant):
		w.err = txn.ErrOvertaken
	case len(l.protocols.Txns().AllOpen()) >= fragment.TxnsOpenMax:
		w.err = &api.BusyError{What: fmt.Sprintf("the log has %d open transactions, which is the limit", fragment.TxnsOpenMax)}
	default:
		o = fragment.OpenTxn{First: l.assigned, Producer: m.ID, Epoch: m.Epoch, Serial: m.grant.Serial, Time: fragment.Micros(time.Now().UnixMicro())}
		w.change.Txns = l.protocols.Txns().Begin(o)
	}
	if w.err != nil {
		return verdictRefuse
	}
	for _, b := range w.batches {
		b.SetTxn(o.First)
	}
	return verdictStore
}

// offer is Service.offer, and joins the transaction if the write opens it.
func (m *membership) offer(ctx context.Context, s *Service, w *write) (err error) {
	if err := s.offer(ctx, w); err != errWouldWait {
		return err
	}
	l := w.log
	l.mu.Lock()
	m.ticket, m.attachment = l.tickets.Take(m.ID), l.attachment
	l.mu.Unlock()
	defer l.tickets.Return(m.ticket)
	if m.grant, err = m.join(ctx, l.id); err != nil {
		return err
	}
	l.mu.Lock()
	_, open := l.protocols.Txns().Find(m.ID)
	l.mu.Unlock()
	if open {
		marker := markerWrite(l, txn.End{Decision: m.grant.Last}, new(fragment.Micros))
		marker.done = func(api.Ack, error) {} // the batch follows it in the chain, and fails with it
		if err := s.submit(ctx, marker, func() error { return s.offer(ctx, marker) }); err != nil {
			return err
		}
	}
	return s.offer(ctx, w)
}

// markerWrite applies a decision. An exclusive writer does not keep it out.
func markerWrite(l *log, e txn.End, began *fragment.Micros) *write {
	return &write{log: l, endsTxn: true, batches: []fragment.Batch{txn.MarkerInfo{}.Marker(1, false, 0)}, check: func(w *write) (v verdict) {
		l.tickets.End(e)
		v, w.change.Txns = verdictAnswer, nil
		o, open := l.protocols.Txns().Find(e.Producer)
		if ends, commit := e.Ends(o); open && ends {
			commit = commit || o.First < l.forkAt // the coordinator may have forgotten that commit
			v, w.change.Txns = verdictStore, l.protocols.Txns().End(o.First, l.assigned, commit)
			info := txn.MarkerInfo{ID: txn.ID{Producer: o.Producer, Serial: o.Serial}, Began: o.Time}
			info.Stable, info.StableTime = l.assigned+1, fragment.Micros(time.Now().UnixMicro())
			if len(w.change.Txns.Open) > 0 {
				info.Stable, info.StableTime = w.change.Txns.Open[0].First, w.change.Txns.Open[0].Time
			}
			w.batches[0] = info.Marker(o.First, commit, l.generation)
		}
		o, _ = cmp.Or(w.change.Txns, l.protocols.Txns()).Find(e.Probe)
		*began = o.Time
		return v
	}}
}

// owesMarkers reports whether a log from the trash has transactions that have committed while it was deleted. Their
// markers must be its first entries, because readers look no further. l.mu is held.
func (l *log) owesMarkers() bool { return l.protocols.Txns().Stable(l.forkAt) < l.forkAt }

// writeOwedMarkers hands those markers to the chain. What follows them there fails with them.
func (p participant) writeOwedMarkers(ctx context.Context, l *log) error {
	l.mu.Lock()
	open := l.protocols.Txns().AllOpen()
	l.mu.Unlock()
	for _, o := range open {
		if o.First >= l.forkAt {
			break
		}
		commit := txn.Decision{Producer: o.Producer, Serial: o.Serial, Commit: true}
		marker := markerWrite(l, txn.End{Decision: commit}, new(fragment.Micros))
		marker.done = func(api.Ack, error) {}
		if err := p.s.submit(ctx, marker, func() error { return p.s.offer(ctx, marker) }); err != nil {
			return err
		}
	}
	return nil
}

// await submits a write, and waits for its answer.
func (p participant) await(ctx context.Context, w *write, send func() error) (api.Ack, error) {
	settled := make(chan error, 1)
	w.done = func(_ api.Ack, err error) { settled <- err }
	if err := p.s.submit(ctx, w, send); err != nil {
		return api.Ack{}, err
	}
	select {
	case err := <-settled:
		return w.ack, err
	case <-ctx.Done():
		return api.Ack{}, fmt.Errorf("%w: the write to log %d is not durable yet: %v", api.ErrUncertain, w.log.id, ctx.Err())
	}
}

// End implements txn.Participants.
func (p participant) End(ctx context.Context, id fragment.LogID, e txn.End) (began fragment.Micros, _ error) {
	l, err := p.s.logs.acquire(ctx, id)
	if err != nil {
		return 0, err
	}
	defer l.release()
	w := markerWrite(l, e, &began)
	_, err = p.await(ctx, w, func() error { return p.s.offer(ctx, w) })
	return began, err
}

// Stage implements txn.Logs.
func (p participant) Stage(ctx context.Context, producer txn.Producer, join txn.Join, part api.AtomicPart) (api.Ack, error) {
	l, err := p.s.logs.acquire(ctx, part.Log)
	if err != nil {
		return api.Ack{}, err
	}
	defer l.release()
	var post streams.Post
	for _, e := range part.Entries {
		post.Messages, post.Headers = append(post.Messages, e.Data), append(post.Headers, e.Headers)
	}
	w, m := &write{log: l}, &membership{Producer: producer, join: join, generation: part.Generation}
	l.mu.Lock()
	codec := l.codec
	l.mu.Unlock()
	limits, err := p.s.Limits(l.id)
	if err == nil {
		w.batches, err = post.Batches(limits, codec, 0)
	}
	if over, ok := errors.AsType[*fragment.LimitError](err); ok {
		return api.Ack{}, &api.LimitError{What: over.What, Limit: over.Limit, Value: over.Value}
	} else if err != nil {
		return api.Ack{}, err
	}
	w.check = m.checkPart(part)
	return p.await(ctx, w, func() error { return m.offer(ctx, p.s, w) })
}

// CheckPart implements txn.Logs. It takes a write without batches as far as the join.
func (p participant) CheckPart(ctx context.Context, producer txn.Producer, part api.AtomicPart) error {
	l, err := p.s.logs.acquire(ctx, part.Log)
	if err != nil {
		return err
	}
	defer l.release()
	// A write without a join would be stored. Service.offer does not call the join.
	neverJoin := func(context.Context, fragment.LogID) (txn.Grant, error) { return txn.Grant{}, errWouldWait }
	m := &membership{Producer: producer, join: neverJoin, generation: part.Generation}
	w := &write{log: l, check: m.checkPart(part)}
	_, err = p.await(ctx, w, func() error { return p.s.offer(ctx, w) })
	if err == errWouldWait {
		return nil
	}
	return err
}

// checkPart returns write.check for the part of an atomic append.
func (m *membership) checkPart(part api.AtomicPart) func(*write) verdict {
	return func(w *write) verdict {
		l := w.log
		switch o, open := l.protocols.Txns().Find(m.ID); {
		case open && o.Epoch == m.Epoch:
			w.ack = api.Ack{From: o.First, To: o.First + fragment.LSN(w.entries), Time: o.Time}
			return verdictAnswer
		case part.IfTail != 0 && part.IfTail != l.assigned && !m.isFenced(l): // a fenced writer must learn that it is
			w.err = &api.TailError{Want: part.IfTail, Tail: l.assigned}
			return verdictAnswer
		}
		return m.checkLog(w)
	}
}

// Open implements txn.Logs.
func (p participant) Open(ctx context.Context, id fragment.LogID) ([]fragment.OpenTxn, error) {
	l, err := p.s.logs.acquire(ctx, id)
	if err != nil {
		return nil, err
	}
	defer l.release()
	if err := p.s.current(ctx, l); err != nil {
		return nil, err
	}
	return l.read.Txns().AllOpen(), nil
}

// AllOpen implements txn.Participants.
func (p participant) AllOpen(context.Context) map[fragment.LogID][]fragment.OpenTxn {
	all := map[fragment.LogID][]fragment.OpenTxn{}
	for _, l := range p.s.logs.all() {
		open := l.read.Txns().AllOpen()
		if len(open) == 0 {
			continue
		}
		at, err := p.s.chains.Locate(l.id)
		if err != nil {
			continue
		}
		writtenHere := at.Mine != nil
		hasNoWriter := at.Chain == nil
		if writtenHere || hasNoWriter && l.Knows(at.Last.Attachment) {
			all[l.id] = open
		}
	}
	return all
}
