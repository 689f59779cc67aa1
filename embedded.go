package wpd

import (
	"bytes"
	"context"
	"log/slog"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// A connection gives a reader its own bytes, and ends all calls when it is closed. For a service in
// the same process, the client does both. Such a service returns the very bytes that it has yet to
// upload, and those of its cache, from which it also compacts and cleans.

// embeddedNode is the service that package node makes its client of.
type embeddedNode interface {
	ClientLogger() *slog.Logger
	Incarnation() uint64
}

// ownBatch returns a batch whose entries share no memory with the service. The entries of a
// compressed batch never do.
func (c *Client) ownBatch(log LogID, b fragment.Batch) fragment.Batch {
	uncompressed := b.Codec() == fragment.CodecNone || b.Codec() == fragment.CodecKafka && b.KafkaCodec() == 0
	if c.dialled || !uncompressed {
		return b
	}
	return b.CopyFor(log, log)
}

// ownEntry is ownBatch for a filter's match.
func (c *Client) ownEntry(e fragment.Entry) fragment.Entry {
	if c.dialled {
		return e
	}
	own := fragment.Entry{Data: bytes.Clone(e.Data)}
	for _, h := range e.Headers {
		own.Headers = append(own.Headers, Header{Key: h.Key, Value: bytes.Clone(h.Value)})
	}
	return own
}

// whileOpen makes a call that may wait for entries, and ends it with ErrClosed when the client is closed.
func whileOpen[T any](ctx context.Context, c *Client, call func(context.Context) (T, error)) (result T, err error) {
	if c.dialled {
		return call(ctx)
	}
	if c.reads.Err() != nil {
		return result, ErrClosed
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.reads, cancel)()
	result, err = call(ctx)
	if err != nil && c.reads.Err() != nil {
		err = ErrClosed
	}
	return result, err
}

// awaitTail asks for the tail at a level that may wait.
func (l *Log) awaitTail(ctx context.Context, level api.Level) (LSN, error) {
	return whileOpen(ctx, l.client, func(ctx context.Context) (LSN, error) {
		return l.client.service.Tail(ctx, l.id, level)
	})
}
