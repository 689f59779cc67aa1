package kafka

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/wpd-io/wpd/wal/largevalue"
)

// Kafka has no record for a large value. So a consumer passes over the chunks, which may belong to an append that has
// failed, and gets an error at a final entry.

// isMirror reports whether the client is wpd mirror, which gets the parts of large values as records.
func (r *request) isMirror() bool {
	return r.conn.mirror.Load() || r.clientID == largevalue.MirrorSoftware
}

// explainValue gives the error at a large value its code, and returns any other as it is.
func (p *fetchPart) explainValue(err error) error {
	value, ok := errors.AsType[*largevalue.UnexpectedError](err)
	if !ok {
		return err
	}
	return refuse(kerr.MessageTooLarge, "offset %d of topic %q is a large value of %d bytes, which Kafka clients cannot get: read it with wpd read, and seek to offset %d",
		value.LSN-1, p.topic.name, value.Bytes, value.LSN)
}
