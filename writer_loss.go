package wpd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
)

// A log can lose a producer's last entries when an operator restores an older backup, or accepts
// the loss of journals. The Writer must then stop: more entries would hide the hole from a program
// that resumes at Writer.Stored.

// fenceCheckWait bounds the check for lost entries of a writer that is fenced anyway.
const fenceCheckWait = 5 * time.Second

// showsLoss reports whether a refusal says that the log has fewer of the producer's entries than
// it has acknowledged.
func (p *pipeline) showsLoss(answer error) bool {
	s, ok := errors.AsType[*SequenceError](answer)
	return ok && s.Last < p.acked
}

// mayBeLost reports whether the log may have forgotten the producer because it has lost all its
// entries, and not because it was idle.
func (p *pipeline) mayBeLost() bool {
	return p.forgotten && p.lastAck.To != 0
}

// endIfLost ends the writer if the log has lost its last acknowledged entry. o is the answer
// to reopen.
func (w *Writer) endIfLost(ctx context.Context, o api.Opened) (ended bool) {
	w.mu.Lock()
	p := &w.pipeline
	ack := p.lastAck
	certain := !p.forgotten && o.Last < p.acked
	doubt := p.mayBeLost()
	w.mu.Unlock()
	if !certain && !doubt {
		return false
	}
	err := w.checkStored(ctx, ack)
	if certain && !errs.Has[*DataLossError](err) {
		err = w.lossOf(ack.From, ack.To) // the log cannot tell the whole range, for example after a trim
	}
	if err == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if errs.Has[*DataLossError](err) {
		w.endLostLocked(err)
	} else {
		w.endLocked(err, false)
	}
	return true
}

func (w *Writer) endLostLocked(loss error) {
	for _, b := range w.pipeline.flight {
		b.unknown = false // it follows a lost entry, so the log does not have it
	}
	w.endLocked(fmt.Errorf("the writer has ended, because entries that it appended are lost: %w", loss), false)
}

// endRefusedLocked ends the writer after a final refusal. Two refusals may come from a restore: it
// can lose a named producer with all its entries, and it fences exclusive writers. The caller must
// then learn of its lost entries too. The lock is released during that check.
func (w *Writer) endRefusedLocked(ctx context.Context, refusal error) {
	ack := w.pipeline.lastAck
	fenced, _ := errors.AsType[*FencedError](refusal)
	check := ack.To != 0 && errors.Is(refusal, ErrUnknownProducer)
	if fenced != nil && fenced.What == "generation" && ack.Incarnation != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, fenceCheckWait)
		defer cancel()
		check = true
	}
	if check {
		w.mu.Unlock()
		err := w.checkStored(ctx, ack)
		w.mu.Lock()
		if errs.Has[*DataLossError](err) {
			w.endLostLocked(fmt.Errorf("%w (%w)", err, refusal))
			return
		}
	}
	w.endLocked(refusal, !isGone(refusal))
}

// checkStored returns a *DataLossError if the last entry of an acknowledged batch is lost.
// It asks until it has an answer, or ctx ends.
func (w *Writer) checkStored(ctx context.Context, ack api.Ack) error {
	last := ack.To - 1
	for n := 0; ; n++ {
		// A log that was recovered from a backup can be shorter, and AtLeast would wait for it.
		tail, err := w.service.Tail(ctx, w.log, api.Level{Linearizable: true})
		if err == nil && tail <= last {
			return w.lossOf(tail, ack.To)
		}
		if err == nil {
			_, err = w.service.Tail(ctx, w.log, api.Level{AtLeast: last, Uploaded: true, Incarnation: ack.Incarnation})
		}
		if beyond, ok := errors.AsType[*BeyondTailError](err); ok && beyond.Restored {
			return w.lossOf(beyond.Tail, ack.To) // new entries have taken these LSNs
		}
		if err == nil || errs.Has[*DataLossError](err) || kindOf(err) != retryable {
			return err
		}
		if retry.Sleep(ctx, backoff.Jittered(n)) != nil {
			return ErrClosed
		}
	}
}

func (w *Writer) lossOf(from, to LSN) error {
	return &DataLossError{Log: w.log, From: from, To: to, Object: "unknown", Err: errors.New("the log no longer has the entries that had these LSNs, and may lack earlier ones")}
}
