package logcall

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retries"
)

const (
	// appendTimeout bounds one append. It outlasts a take-over by far.
	appendTimeout = 30 * time.Second
	// closeTimeout bounds the return of a producer, which otherwise expires.
	closeTimeout = time.Second
)

// Request is a batch to append, for code inside a node that has no long-lived wpd.Writer.
type Request struct {
	Log     fragment.LogID
	Entries []fragment.Entry // at least one
	IfTail  fragment.LSN
	Codec   fragment.Codec
}

// Once appends under an anonymous producer that it borrows for the call. Errors: those of Send.
func Once(ctx context.Context, logs logservice.Logs, r Request) (ack api.Ack, err error) {
	ctx, cancel := context.WithTimeout(ctx, appendTimeout)
	defer cancel()
	err = retries.BorrowProducer.Do(func(int) error {
		o, err := logs.OpenProducer(ctx, api.OpenRequest{Log: r.Log, Reuse: true})
		if err != nil {
			return err
		}
		meta := fragment.BatchMeta{Producer: o.ID, ProducerEpoch: o.Epoch, Generation: o.Generation, FirstSeq: o.Last + 1, LowestSeq: o.Last + 1}
		r.Codec = cmp.Or(r.Codec, o.Codec)
		log := r.Log // giveBack may outlast the call, and must not keep the entries
		giveBack := func() {
			if o.Closable {
				CloseProducer(ctx, logs, log, o.ID, o.Epoch)
			}
		}
		ack, err = send(ctx, logs, r, meta, fragment.Limits{EntryBytesMax: int(o.EntryBytesMax)}, giveBack)
		if !errors.Is(err, api.ErrUncertain) {
			giveBack()
		}
		if errors.Is(err, api.ErrUnknownProducer) {
			return err
		}
		return retries.Final(err)
	}, func(n int, err error) error {
		if retries.BorrowProducer.Sleep(ctx, n) != nil {
			return fmt.Errorf("%w: open a producer: %v", api.ErrUnavailable, err)
		}
		return nil
	})
	return ack, err
}

// CloseProducer returns an anonymous producer, also after its client has gone.
func CloseProducer(ctx context.Context, logs logservice.Logs, log fragment.LogID, id fragment.ProducerID, epoch fragment.ProducerEpoch) {
	ctx, cancel := retry.Detach(ctx, closeTimeout)
	defer cancel()
	_ = logs.CloseProducer(ctx, log, id, epoch) // if this fails, the producer expires
}

// Send appends as the given producer, and resends the identical batch until it has an answer.
// After api.ErrUncertain the entries may be stored, now or later. After any other error except
// api.ErrStored, this call has stored nothing.
func Send(ctx context.Context, logs logservice.Logs, r Request, meta fragment.BatchMeta, limits fragment.Limits) (api.Ack, error) {
	return send(ctx, logs, r, meta, limits, func() {})
}

// send is Send. storedLate runs in a goroutine of its own if the batch is acknowledged after ctx has ended.
func send(ctx context.Context, logs logservice.Logs, r Request, meta fragment.BatchMeta, limits fragment.Limits, storedLate func()) (ack api.Ack, err error) {
	ctx, cancel := context.WithTimeout(ctx, appendTimeout)
	defer cancel()
	meta.Codec = r.Codec
	doubt := false // an attempt may have stored the batch
	err = retries.Resend.Do(func(int) error {
		b, over, err := Encode(r.Entries, meta, limits) // anew, because the service keeps and stamps the bytes
		if err != nil {
			return retries.Final(err)
		}
		a, taken, err := attempt(ctx, logs, api.AppendRequest{Log: r.Log, Batch: b, IfTail: over.IfTail(r.IfTail)}, storedLate)
		err = over.Explain(err)
		ack = a
		doubt = doubt || taken && mayBeStored(err)
		tail, _ := errors.AsType[*api.TailError](err)
		// Past the wanted tail, no attempt that is still on its way can succeed.
		if err == nil || errors.Is(err, api.ErrStored) || errors.Is(err, api.ErrDeleted) || tail != nil && tail.Tail > tail.Want {
			doubt = false
			return retries.Final(err)
		}
		return err
	}, func(n int, err error) error {
		// The client must hear that it should slow down, unless the outcome is open.
		if !doubt && errs.Has[*api.BusyError](err) || retries.Resend.Sleep(ctx, n) != nil {
			return err
		}
		return nil
	})
	switch {
	case doubt:
		err = fmt.Errorf("%w: the entries may be stored: %v", api.ErrUncertain, err)
	case errors.Is(err, api.ErrMoved):
		err = fmt.Errorf("%w: %v", api.ErrUnavailable, err)
	}
	return ack, err
}

// mayBeStored reports whether a batch that the service has taken, and then failed with err, may be in the log.
func mayBeStored(err error) bool {
	interrupted := retries.Resend.Retries(err) || errors.Is(err, api.ErrClosed)
	return interrupted && !errs.Has[*api.BusyError](err)
}

func attempt(ctx context.Context, logs logservice.Logs, r api.AppendRequest, storedLate func()) (_ api.Ack, taken bool, _ error) {
	type answer struct {
		ack api.Ack
		err error
	}
	done := make(chan answer, 1)
	var decided atomic.Bool // by the answer or by the end of ctx, whichever comes first
	err := logs.Append(ctx, r, func(ack api.Ack, err error) {
		if !decided.Swap(true) {
			done <- answer{ack, err}
		} else if err == nil {
			go storedLate()
		}
	})
	if err != nil {
		return api.Ack{}, false, err
	}
	select {
	case a := <-done:
		return a.ack, true, a.err
	case <-ctx.Done():
	}
	if decided.Swap(true) {
		a := <-done
		return a.ack, true, a.err
	}
	return api.Ack{}, true, fmt.Errorf("%w: %v", api.ErrUncertain, context.Cause(ctx))
}
