package records

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// OptionsOf returns the Options that follow from a topic's settings, without Timestamps.
func OptionsOf(c topics.Config) Options {
	return Options{
		KafkaOptions: fragment.KafkaOptions{AppendTime: c.Settings[topics.TimestampType] == topics.LogAppendTime},
		NeedKeys:     c.Compacts(),
		Compression:  compressionOf(c),
	}
}

// BatchLimit returns the limit of a topic's batches as they are sent.
func BatchLimit(c topics.Config) api.LimitError {
	n := c.MessageBytesMax()
	if n > fragment.KafkaBytesMax {
		return api.LimitError{What: "bytes of a batch (the most that wpd stores, whatever max.message.bytes is)", Limit: fragment.KafkaBytesMax}
	}
	return api.LimitError{What: "bytes of a batch (max.message.bytes)", Limit: uint64(n)}
}

// HeaderLen is how many bytes of a record batch Refused needs.
const HeaderLen = headerLen

// Refused returns what to append in the place of a record batch that its topic has refused with err. ok is false if
// the batch has no idempotent producer, and so is no retry that a log could recognize.
func Refused(log fragment.LogID, header []byte, err error) (_ topics.Batch, ok bool) {
	if len(header) < headerLen || header[offMagic] != magic {
		return topics.Batch{}, false
	}
	p := topics.Producer{
		ID: int64(be.Uint64(header[offProducer:])), Epoch: int16(be.Uint16(header[offProducerEpoch:])), Sequence: int32(be.Uint32(header[offSequence:])),
	}
	refused := &topics.Refused{Records: int(be.Uint32(header[offCount:])), Err: err}
	return topics.Batch{Log: log, Producer: p, Refused: refused}, p.ID >= 0 && p.Epoch >= 0 && p.Sequence >= 0
}

// DependsOnSettings reports whether Decode may have admitted the batch of an error at another time, or with other Options.
func DependsOnSettings(err error) bool {
	return errs.Has[KeylessError](err) || errs.Has[*TimestampError](err) || errs.Has[*api.LimitError](err)
}
