package wpd

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/internal/retry"
	"github.com/wpd-io/wpd/wal/api"
)

// A log can lose a producer's last entries, for example when an operator accepts the loss of
// journals. The Writer must then stop: more entries would hide the hole from a program that
// resumes at Writer.Stored.

// setBack reports whether a refusal says that the log has fewer of the producer's entries
// than it has acknowledged.
func (p *pipeline) setBack(answer error) bool {
	s, ok := errors.AsType[*SequenceError](answer)
	return ok && s.Last < p.acked
}

// goneInDoubt reports whether the log may have forgotten the producer because it has lost all
// its entries, and not because it was idle.
func (p *pipeline) goneInDoubt() bool {
	return p.gone && p.lastAck.Durability == DurabilityJournal
}

// endIfLost ends the writer if the log has lost its last acknowledged entry. o is the answer
// to reopen.
func (w *Writer) endIfLost(ctx context.Context, o api.Opened) (ended bool) {
	w.mu.Lock()
	p := &w.pipeline
	ack, certain, doubt := p.lastAck, !p.gone && o.Last < p.acked, p.goneInDoubt()
	w.mu.Unlock()
	if !certain && !doubt {
		return false
	}
	err := w.checkStored(ctx, ack)
	if certain && !errs.Has[*DataLossError](err) {
		err = w.lossOf(ack) // the log cannot tell the whole range, for example after a trim
	}
	if err == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if errs.Has[*DataLossError](err) {
		err = fmt.Errorf("the writer has ended, because entries that it appended are lost: %w", err)
		for _, b := range p.flight {
			b.unknown = false // it follows a lost entry, so the log does not have it
		}
	}
	w.endLocked(err, false)
	return true
}

// checkStored returns a *DataLossError if the last entry of an acknowledged batch is lost.
// It asks until it has an answer, or ctx ends.
func (w *Writer) checkStored(ctx context.Context, ack api.Ack) error {
	last := ack.To - 1
	for n := 0; ; n++ {
		// A log that was recovered from a backup can be shorter, and AtLeast would wait for it.
		tail, err := w.service.Tail(ctx, w.log, api.Level{Linearizable: true})
		if err == nil && tail <= last {
			return w.lossOf(ack)
		}
		if err == nil {
			_, err = w.service.Tail(ctx, w.log, api.Level{AtLeast: last, Uploaded: true})
		}
		if err == nil || errs.Has[*DataLossError](err) || kindOf(err) != again {
			return err
		}
		if retry.Sleep(ctx, backoff.Jittered(n)) != nil {
			return ErrClosed
		}
	}
}

func (w *Writer) lossOf(ack api.Ack) error {
	return &DataLossError{Log: w.log, From: ack.From, To: ack.To, Object: "unknown", Err: errors.New("the log no longer has this batch, and may lack earlier ones")}
}
