package wal

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/catalog"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/topics"
	"github.com/wpd-io/wpd/wal/txn"
)

var _ topics.Local = (*localTopics)(nil)

// localTopics implements topics.Local.
type localTopics struct {
	*catalog.Catalog
	s        *Service
	watchers *watcherSet
}

func newLocalTopics(s *Service) *localTopics {
	c := &catalog.Catalog{Meta: s.meta, Keys: s.keys, ConfigOf: s.configOf, InfoOf: infoOf, Propose: s.trash.propose, Stateless: s.cfg.refusesJournals()}
	if s.cfg.Journals != nil && !s.cfg.hasJournalBuckets() {
		c.JournalCopies = s.cfg.Journals.Copies
	}
	watchers := &watcherSet{meta: s.meta, tasks: s.tasks, chains: s.chains, reads: s.reads, logs: s.logs}
	return &localTopics{Catalog: c, s: s, watchers: watchers}
}

// Topics returns the service's side of the Kafka protocol. It is for the router.
func (s *Service) Topics() topics.Local { return s.topics }

// MayAttach implements topics.Local.
func (t *localTopics) MayAttach() bool { return t.s.mayAttach() == nil }

// Drop implements topics.Local.
func (t *localTopics) Drop(ctx context.Context, name string) (elsewhere map[fragment.LogID]*api.ElsewhereError, _ error) {
	was, err := t.Catalog.Drop(ctx, name)
	if err != nil {
		return nil, err
	}
	for _, m := range was {
		if l := t.s.logs.known(m.ID); l != nil {
			t.s.logs.forget(l)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, metadata.ProposeTimeout)
	defer cancel()
	elsewhere = make(map[fragment.LogID]*api.ElsewhereError)
	for _, m := range was {
		err := t.s.deletedFrom(ctx, &log{name: m.Name}, m)
		if writer, ok := errors.AsType[*api.ElsewhereError](err); ok {
			elsewhere[m.ID] = writer
		} else if err != nil {
			return nil, fmt.Errorf("%w: %v", api.ErrUncertain, err)
		}
	}
	return elsewhere, nil
}

// Append implements topics.Local.
func (t *localTopics) Append(ctx context.Context, b topics.Batch, resumes func() bool, done func(api.Ack, error)) error {
	s, k := t.s, t.write(b, resumes, done)
	w := &k.write
	return s.submit(ctx, w, func() (err error) {
		if w.log, err = s.logs.acquire(ctx, b.Log); err != nil {
			return err
		}
		defer w.log.release()
		return k.member.offer(ctx, s, w)
	})
}

// AppendNow implements topics.Local.
func (t *localTopics) AppendNow(ctx context.Context, b topics.Batch, resumes func() bool, done func(api.Ack, error)) (bool, error) {
	w := &t.write(b, resumes, done).write
	err := t.s.submit(ctx, w, func() error { return t.s.offerNow(ctx, b.Log, w) })
	if err == errWouldWait {
		return false, nil
	}
	return true, err
}

// kafkaWrite is a write by the rules of Kafka's producers.
type kafkaWrite struct {
	write
	producer topics.Producer
	refused  *topics.Refused
	member   membership
	resumes  func() bool
	answer   func(api.Ack, error)
}

func (t *localTopics) write(b topics.Batch, resumes func() bool, done func(api.Ack, error)) *kafkaWrite {
	k := &kafkaWrite{write: write{ready: b.ReadyBytes, pipelined: true}, producer: b.Producer, resumes: resumes, answer: done}
	k.check, k.done = k.checkBatch, k.settled
	if b.Refused != nil {
		k.refused = b.Refused
		k.check = k.checkRefused
	} else {
		k.batches = []fragment.Batch{b.Records}
	}
	if b.Producer.ID >= 0 {
		k.change.Kafka = &k.producer
	}
	k.member.Producer, k.member.join = txn.Producer{ID: b.Producer.ID, Epoch: b.Producer.Epoch}, b.Join
	return k
}

func (k *kafkaWrite) checkBatch(w *write) verdict {
	l := w.log
	if w.change.Kafka != nil {
		w.ack, w.err = l.protocols.CheckKafka(k.producer, w.entries)
		if w.err == topics.ErrUnknownProducer && k.resumes() {
			w.err = nil
		}
		if w.err != nil || w.ack.To != 0 {
			return verdictAnswer
		}
	}
	return k.member.checkLog(w)
}

// checkRefused answers the retry of a stored batch, and refuses all else.
func (k *kafkaWrite) checkRefused(w *write) verdict {
	if ack, err := w.log.protocols.CheckKafka(k.producer, k.refused.Records); err == nil && ack.To != 0 {
		w.ack = ack
		return verdictAnswer
	}
	w.err = k.refused.Err
	return verdictRefuse
}

// checkLog applies the rules for batches that have no producer of the log, and then admit.
func (m *membership) checkLog(w *write) verdict {
	l := w.log
	switch {
	case l.protocols.Closed():
		w.err = errLogClosed
		return verdictAnswer
	case m.isFenced(l):
		w.err = &api.FencedError{What: "generation", Have: uint64(m.generation), Want: uint64(l.generation)}
		return verdictRefuse
	}
	for _, b := range w.batches {
		if most := l.limits.BatchBytesMax(); b.Len() > most && b.Codec() != fragment.CodecKafka {
			w.err = &api.LimitError{What: "batch bytes", Limit: uint64(most), Value: uint64(b.Len())}
			return verdictRefuse
		}
		b.SetGeneration(l.generation)
	}
	return m.admit(w)
}

// settled tells a chain that ended over a stored batch from one that ended over a refusal.
// api.ErrMoved must not get out: Kafka clients take it for "not stored".
func (k *kafkaWrite) settled(ack api.Ack, err error) {
	switch {
	case err == k.err:
	case k.err == nil:
		err = fmt.Errorf("%w: the batch was not acknowledged: %v", api.ErrUncertain, err)
	default:
		err = fmt.Errorf("%w: the answer is not durable: %v", api.ErrUnavailable, err)
	}
	k.answer(ack, err)
}
