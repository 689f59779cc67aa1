package records

import (
	"cmp"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/topics"
	"github.com/wpd-io/wpd/wal/api"
)

// OptionsOf returns the Options that follow from a topic's settings, without Timestamps.
func OptionsOf(c topics.Config, asSent bool) Options {
	return Options{
		KafkaOptions: fragment.KafkaOptions{AppendTime: c.Settings[topics.TimestampType] == topics.LogAppendTime},
		NeedKeys:     c.Compacts(),
		Compression:  compressionOf(c),
		AsSent:       asSent,
		Limits:       fragment.Limits{EntryBytesMax: int(cmp.Or(c.EntryBytesMax, fragment.EntryBytesDefault))},
	}
}

// BatchLimit returns the limit of a topic's batches as they are sent.
func BatchLimit(c topics.Config, asSent bool) api.LimitError {
	switch n := c.MessageBytesMax(); {
	case n > fragment.EntryBytesMax && !asSent:
		return api.LimitError{What: "bytes of a batch, until wpd cluster upgrade raises the feature level to 5", Limit: fragment.EntryBytesMax}
	case n > fragment.KafkaBytesMax:
		return api.LimitError{What: "bytes of a batch (the most that wpd stores, whatever max.message.bytes is)", Limit: fragment.KafkaBytesMax}
	default:
		return api.LimitError{What: "bytes of a batch (max.message.bytes)", Limit: uint64(n)}
	}
}
