package records

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// hiddenValues is the parts of large values that Range.Append has met.
type hiddenValues struct {
	last      fragment.LSN // of any part; 0: none
	lastChunk fragment.LSN
	refusal   error // of a final entry
}

// takes reports whether an entry is a part of a large value, and notes it then.
func (h *hiddenValues) takes(lsn fragment.LSN, headers []fragment.Header) bool {
	if largevalue.IsChunk(headers) {
		h.lastChunk = lsn
	} else if h.refusal = largevalue.Refuse(lsn, headers); h.refusal == nil {
		return false
	}
	h.last = lsn
	return true
}

// MayHaveValues reports whether a batch with fragment.CodecKafka may have a part of a large value. Only a mirror
// stores those in such batches, as Range.Append has made them at its source: without compression or a producer, and
// with the append time. So the records of other batches are not searched.
func MayHaveValues(b fragment.Batch) bool {
	sent := b.Bytes()[b.Len()-b.KafkaLen():]
	fromEntries := HasAppendTime(sent) && !Compressed(sent) && int64(be.Uint64(sent[offProducer:])) < 0
	return fromEntries && largevalue.Mentioned(sent)
}
