package logcall

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// NoTail is an IfTail that no log reaches.
const NoTail fragment.LSN = 1 << 63

// Widest is the highest limits that a log can have had.
var Widest = fragment.Limits{EntryBytesMax: fragment.EntryBytesMax}

// Oversized is about a producer's batch that exceeds its log's limits, but not Widest. The limits may have been lowered
// since an earlier attempt was stored, and only the log's writer can tell. So the batch goes there under the condition
// NoTail: a repeat gets its acknowledgement, and no other batch is stored. The zero value is for a batch that fits.
type Oversized struct {
	Refusal error // the limit that the batch exceeds
}

// IfTail returns the condition to send in the place of the client's.
func (o Oversized) IfTail(client fragment.LSN) fragment.LSN {
	if o.Refusal != nil {
		return NoTail
	}
	return client
}

// Explain returns the client's error for that of the log's writer.
func (o Oversized) Explain(err error) error {
	if o.Refusal != nil && errs.Has[*api.TailError](err) {
		return o.Refusal
	}
	return err
}

// Encode builds a producer's batch. It fails only if the entries could never have been stored.
func Encode(entries []fragment.Entry, meta fragment.BatchMeta, limits fragment.Limits) (fragment.Batch, Oversized, error) {
	b, refusal := encode(entries, meta, limits)
	if refusal == nil {
		return b, Oversized{}, nil
	}
	b, err := encode(entries, meta, Widest)
	if err != nil {
		return fragment.Batch{}, Oversized{}, refusal
	}
	return b, Oversized{Refusal: refusal}, nil
}

func encode(entries []fragment.Entry, meta fragment.BatchMeta, limits fragment.Limits) (fragment.Batch, error) {
	b := fragment.BatchBuilder{Limits: limits}
	for _, e := range entries {
		if err := b.Add(e.Headers, e.Data); err != nil {
			return fragment.Batch{}, err
		}
	}
	return b.Finish(meta), nil
}
