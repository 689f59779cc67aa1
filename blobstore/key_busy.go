package blobstore

import (
	"errors"
	"sync/atomic"
)

// keyWrites follows the writes that one call sends to its key. R2 answers 429 to a write while another of the same key
// is running, and R2 and GCS do so for a second afterwards. So a hedge or a retry can be refused because of the call's
// own earlier request, which says nothing about the store's capacity. Throttling of the whole client also refuses the
// first requests of calls, and those lower the limit. It is safe for concurrent use.
type keyWrites struct {
	// unrefused counts the writes that the store has not throttled. It may still be running one that has failed here,
	// or may have carried it out.
	unrefused atomic.Int64
}

// send makes one write. It returns a [keyBusyError] for a 429 that another of the call's writes may have caused.
func (w *keyWrites) send(write func() error) error {
	w.unrefused.Add(1)
	err := write()
	if !throttled(err) {
		return err
	}
	if others := w.unrefused.Add(-1); others > 0 {
		return markKeyBusy(err)
	}
	return err
}

// keyBusyError wraps a [ThrottledError], so the write is retried after the delay that the store asks for.
type keyBusyError struct{ err error }

func (e *keyBusyError) Error() string {
	return "an earlier write of this key may still be running: " + e.err.Error()
}

func (e *keyBusyError) Unwrap() error { return e.err }

func keyBusy(err error) bool {
	_, ok := errors.AsType[*keyBusyError](err)
	return ok
}
