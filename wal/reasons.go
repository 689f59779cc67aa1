package wal

import (
	"errors"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// The reasons that metrics.answered treats specially.
const (
	reasonUnavailable = "unavailable"
	reasonMoved       = "moved"
	reasonUncertain   = "uncertain"
)

// reasons are the labels of refused batches. The first match counts, so errors with an unknown outcome come before the
// errors that they may wrap.
var reasons = []struct {
	name string
	fits func(error) bool
}{
	{reasonUncertain, is(api.ErrUncertain)},
	{reasonMoved, is(api.ErrMoved)},
	{"not_found", is(api.ErrNotFound)}, // or deleted
	{"unknown_producer", is(api.ErrUnknownProducer)},
	{"stored", is(api.ErrStored)},
	{"fenced", errs.Has[*api.FencedError]},
	{"tail", errs.Has[*api.TailError]},
	{"sequence", errs.Has[*api.SequenceError]},
	{"limit", errs.Has[*api.LimitError]},
	{"invalid", is(api.ErrInvalid)},
	{"closed", is(api.ErrClosed)},
	{reasonUnavailable, is(api.ErrUnavailable)},
	{"other", func(error) bool { return true }},
}

func is(target error) func(error) bool {
	return func(err error) bool { return errors.Is(err, target) }
}

// reasonOf names the outcome of an append; "" if it is acknowledged.
func reasonOf(err error) string {
	if err == nil {
		return ""
	}
	for _, r := range reasons {
		if r.fits(err) {
			return r.name
		}
	}
	return ""
}
