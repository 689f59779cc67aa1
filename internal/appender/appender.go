// Package appender appends a single batch and waits for its outcome, through hand-overs and
// take-overs of the log. It is for code inside a node that has no long-lived wpd.Writer.
package appender

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/retry"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// patience bounds one append. It outlasts a take-over by far.
	patience = 30 * time.Second
	// closePatience bounds the return of a producer, which otherwise expires.
	closePatience = time.Second
)

var backoff = retry.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}

// Request is a batch to be.
type Request struct {
	Log     fragment.LogID
	Entries []fragment.Entry // at least one
	IfTail  fragment.LSN
	Codec   fragment.Codec
}

// Once appends under an anonymous producer that it borrows for the call. Errors: those of Send.
func Once(ctx context.Context, logs api.Service, r Request) (api.Ack, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	writers, reuse := logs.(api.Writers)
	for n := 0; ; n++ {
		o, err := logs.OpenProducer(ctx, api.OpenRequest{Log: r.Log, Reuse: reuse})
		if err == nil {
			var ack api.Ack
			meta := fragment.BatchMeta{Producer: o.ID, ProducerEpoch: o.Epoch, Generation: o.Generation, FirstSeq: o.Last + 1, LowestSeq: o.Last + 1}
			ack, err = Send(ctx, logs, r, meta, fragment.Limits{EntryBytesMax: int(o.EntryBytesMax)})
			if o.Closable && !errors.Is(err, api.ErrUncertain) {
				closing, cancel := context.WithTimeout(ctx, closePatience)
				_ = writers.CloseProducer(closing, r.Log, o.ID, o.Epoch) // if this fails, the producer expires
				cancel()
			}
			if !errors.Is(err, api.ErrUnknownProducer) {
				return ack, err
			}
		} else if !transient(err) || busy(err) {
			return api.Ack{}, err
		}
		if retry.Sleep(ctx, backoff.Jittered(n)) != nil {
			return api.Ack{}, fmt.Errorf("%w: open a producer: %v", api.ErrUnavailable, err)
		}
	}
}

// Send appends as the given producer, and resends the identical batch until it has an answer.
// After api.ErrUncertain the entries may be stored, now or later. After any other error except
// api.ErrStored, this call has stored nothing.
func Send(ctx context.Context, logs api.Service, r Request, meta fragment.BatchMeta, limits fragment.Limits) (api.Ack, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	meta.Codec = r.Codec
	doubt := false // an attempt may have stored the batch
	for n := 0; ; n++ {
		b := fragment.BatchBuilder{Limits: limits} // anew, because the service keeps and stamps the bytes
		for _, e := range r.Entries {
			if err := b.Add(e.Headers, e.Data); err != nil {
				return api.Ack{}, err
			}
		}
		ack, taken, err := attempt(ctx, logs, api.AppendRequest{Log: r.Log, Batch: b.Finish(meta), IfTail: r.IfTail})
		doubt = doubt || taken && !busy(err) && (transient(err) || errors.Is(err, api.ErrClosed))
		tail, _ := errors.AsType[*api.TailError](err)
		switch {
		case err == nil, errors.Is(err, api.ErrStored), errors.Is(err, api.ErrDeleted):
			return ack, err
		case tail != nil && tail.Tail > tail.Want: // no attempt that is still on its way can succeed
			return ack, err
		case transient(err) && (doubt || !busy(err)) && retry.Sleep(ctx, backoff.Jittered(n)) == nil:
		case doubt:
			return ack, fmt.Errorf("%w: the entries may be stored: %v", api.ErrUncertain, err)
		case errors.Is(err, api.ErrMoved):
			return ack, fmt.Errorf("%w: %v", api.ErrUnavailable, err)
		default:
			return ack, err
		}
	}
}

func attempt(ctx context.Context, logs api.Service, r api.AppendRequest) (_ api.Ack, taken bool, _ error) {
	type answer struct {
		ack api.Ack
		err error
	}
	done := make(chan answer, 1)
	if err := logs.Append(ctx, r, func(ack api.Ack, err error) { done <- answer{ack, err} }); err != nil {
		return api.Ack{}, false, err
	}
	select {
	case a := <-done:
		return a.ack, true, a.err
	case <-ctx.Done():
		return api.Ack{}, true, fmt.Errorf("%w: %v", api.ErrUncertain, context.Cause(ctx))
	}
}

func transient(err error) bool {
	return errors.Is(err, api.ErrMoved) || errors.Is(err, api.ErrUncertain) || errors.Is(err, api.ErrUnavailable) ||
		errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// busy reports whether the service asks the client to slow down. The client must hear of that.
func busy(err error) bool {
	_, ok := errors.AsType[*api.BusyError](err)
	return ok
}
