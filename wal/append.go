package wal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/producers"
)

// Append implements logservice.Appends.
func (s *Service) Append(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	return s.AppendQueued(ctx, time.Time{}, r, done)
}

// AppendQueued is Append for a batch that has waited at this node since it arrived. The zero time says that it has not.
func (s *Service) AppendQueued(ctx context.Context, arrived time.Time, r api.AppendRequest, done func(api.Ack, error)) error {
	w := batchWrite(r, done)
	w.queued = arrived
	return s.submit(ctx, w, func() (err error) {
		if err := checkBatch(r.Batch); err != nil {
			return err
		}
		if w.log, err = s.logs.acquire(ctx, r.Log); err != nil {
			return err
		}
		defer w.log.release()
		return s.offer(ctx, w)
	})
}

// AppendNow is Append without waiting for the log to become ready. If the batch would have to wait for a handover, or for
// the log's writer to be determined, it does nothing and returns false and nil. It does wait for buffer space, and returns
// false and nil if ctx ends first. It takes space that is free even if ctx has ended.
func (s *Service) AppendNow(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) (bool, error) {
	w := batchWrite(r, done)
	err := s.submit(ctx, w, func() error {
		if err := checkBatch(r.Batch); err != nil {
			return err
		}
		return s.offerNow(ctx, r.Log, w)
	})
	if err == errWouldWait {
		return false, nil
	}
	return true, err
}

func batchWrite(r api.AppendRequest, done func(api.Ack, error)) *write {
	w := &write{ready: r.ReadyBytes, ifTail: r.IfTail, done: done, check: checkProducer, stored: rememberBatch, pipelined: true}
	w.batches = append(w.single[:0], r.Batch)
	if r.Batch.Importer() != 0 {
		w.makeImported(r.Log)
	}
	return w
}

// checkProducer is write.check for a producer's batch.
func checkProducer(w *write) verdict {
	l, b := w.log, w.batches[0]
	if most := l.limits.BatchBytesMax(); b.Len() > most {
		w.err = &api.LimitError{What: "batch bytes", Limit: uint64(most), Value: uint64(b.Len())}
		return verdictRefuse
	}
	var v producers.Verdict
	v, w.ack, w.err = l.lookUp(b)
	switch {
	case v != producers.Next:
	case b.Producer() > l.producers.Highest(l.attachment):
		w.err = api.ErrUnknownProducer // it was never given out
	case l.protocols.Closed():
		w.err = errLogClosed
	case l.generation != 0 && b.Generation() != l.generation:
		w.err = &api.FencedError{What: "generation", Have: uint64(b.Generation()), Want: uint64(l.generation)}
	case w.ifTail != 0 && w.ifTail != l.assigned:
		w.err = &api.TailError{Want: w.ifTail, Tail: l.assigned}
	default:
		w.err = l.producers.AdmitBatch(b)
		if w.err == nil {
			return verdictStore
		}
	}
	return verdictAnswer
}

func rememberBatch(w *write) { w.log.producers.Remember(w.batches[0]) }

// errWouldWait means that a batch would have to wait for its own log, for example during a handover.
var errWouldWait = errors.New("the log is not ready")

// checkBatch refuses what no log could take.
func checkBatch(b fragment.Batch) error {
	if b.Importer() != 0 && !b.Encrypted() {
		return nil
	}
	if b.Len() == 0 || b.Producer() == 0 || b.ProducerEpoch() == 0 || b.FirstSeq() == 0 || b.LowestSeq() > b.FirstSeq() {
		return fmt.Errorf("%w: a batch without entries, producer, epoch or sequence", api.ErrInvalid)
	}
	if b.Codec() == fragment.CodecKafka {
		return fmt.Errorf("%w: a batch of Kafka records, which only a Kafka producer can append", api.ErrInvalid)
	}
	if b.Encrypted() {
		return fmt.Errorf("%w: a batch that is encrypted already", api.ErrInvalid)
	}
	return nil
}

const (
	decidedTaken     decided = iota // the chain has the batch, which keeps its reserved space
	decidedAnswered                 // not stored; the answer goes to done, or is the returned error
	decidedOver                     // retry: the chain has ended, or is no longer the log's
	decidedUnsure                   // retry: a refusal or a duplicate, once this node is confirmed as the writer
	decidedBlocked                  // retry: appends to the log are blocked for now
	decidedEntering                 // retry: see log.entering
	decidedMisplaced                // retry: the log is on a journal chain, but must be acknowledged from the bucket; or it was promoted
	decidedKeyless                  // retry: the log is encrypted, and its key must be loaded first
	decidedUnmarked                 // retry: see log.owesMarkers
)
