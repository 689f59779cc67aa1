package reading

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/admission/largebatch"
	"github.com/wpd-io/wpd/internal/base/eof"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// omittedHeader names the headers that an expanded entry had no room for.
	omittedHeader = "kafka.omitted"
	// omittedBytesMax bounds that header, as encoded.
	omittedBytesMax = 512
)

// expander serves a reader that does not know fragment.CodecKafka, by turning each such batch into
// ordinary ones. Where those begin depends only on the stored batch: the gRPC server reads again
// what it gave up in the middle of sending, and must get the same bytes.
type expander struct {
	api.Stream
	log  fragment.LogID
	rest api.Chunk // of Stream, not returned yet

	// Of rest.Batches[0], once it is open.
	entries fragment.Entries
	at      fragment.LSN // of the entry that entries returns next; 0: it is not open
	turn    largebatch.Turn
}

// inKnownCodecs returns a stream of the batches that the request can take.
func inKnownCodecs(st api.Stream, log fragment.LogID, r api.ReadRequest) api.Stream {
	if r.KafkaBatches {
		return st
	}
	return &expander{Stream: st, log: log}
}

func isKafka(b fragment.Batch) bool { return b.Codec() == fragment.CodecKafka }

// Position implements api.Stream.
func (x *expander) Position() fragment.LSN {
	if len(x.rest.Batches) > 0 {
		return x.rest.From
	}
	return x.Stream.Position()
}

// Close implements api.Stream.
func (x *expander) Close() error {
	x.closeBatch()
	return x.Stream.Close()
}

// Next implements api.Stream.
func (x *expander) Next(ctx context.Context) (api.Chunk, error) {
	if len(x.rest.Batches) == 0 {
		c, err := x.Stream.Next(ctx)
		if err != nil || !slices.ContainsFunc(c.Batches, isKafka) {
			return c, err
		}
		x.rest = c
	}
	c := api.Chunk{From: x.rest.From, Tail: x.rest.Tail, Age: x.rest.Age}
	for bytes := 0; bytes < fragment.BatchBytesTarget && len(x.rest.Batches) > 0; {
		b, err := x.next(ctx)
		if err != nil && bytes > 0 {
			break // the next call meets the error again
		}
		if loss, ok := err.(*api.DataLossError); ok {
			x.advance(loss.To)
		}
		if err != nil {
			return api.Chunk{}, eof.Hide(err)
		}
		c.Batches = append(c.Batches, b)
		c.To = min(b.To(), x.rest.To)
		bytes += b.Len()
		x.advance(c.To)
	}
	return c, nil
}

func (x *expander) advance(to fragment.LSN) {
	x.rest.From = to
	if to >= x.rest.To {
		x.rest = api.Chunk{}
		x.closeBatch()
	} else if to >= x.rest.Batches[0].To() {
		x.rest.Batches = x.rest.Batches[1:]
		x.closeBatch()
	}
}

func (x *expander) closeBatch() {
	x.entries, x.at = fragment.Entries{}, 0
	x.turn.Release()
}

// next returns an ordinary batch that has the entry at rest.From.
func (x *expander) next(ctx context.Context) (_ fragment.Batch, err error) {
	stored := x.rest.Batches[0]
	if !isKafka(stored) {
		return stored, nil
	}
	defer func() {
		if err != nil {
			x.closeBatch()
		}
	}()
	lost := func(err error) error {
		return &api.DataLossError{Log: x.log, From: x.rest.From, To: min(stored.To(), x.rest.To), Object: "(a batch in memory)", Err: err}
	}
	if x.at == 0 {
		if err := x.turn.TakeFor(ctx, stored); err != nil {
			return fragment.Batch{}, err
		}
		// The new batches get checksums of their own, which must not vouch for damaged memory.
		if err = stored.Verify(x.log); err == nil {
			x.entries, err = stored.Entries()
		}
		x.at = stored.From()
		if err != nil {
			return fragment.Batch{}, lost(err)
		}
	}
	for {
		from := x.at
		b, tooLarge := x.build(stored.To())
		switch {
		case x.at == from:
			return fragment.Batch{}, lost(x.entries.Err())
		case x.at <= x.rest.From:
			continue
		case tooLarge > 0:
			what := fmt.Sprintf("this client is too old for the Kafka record at LSN %d: upgrade it, or read from LSN %d on; entry bytes", from, from+1)
			return fragment.Batch{}, &api.LimitError{What: what, Limit: fragment.EntryBytesMax, Value: uint64(tooLarge)}
		}
		out := b.Finish(fragment.BatchMeta{Generation: stored.Generation(), KafkaCodec: stored.KafkaCodec()})
		out.Stamp(fragment.Stamp{Log: x.log, Attachment: stored.Attachment(), Epoch: stored.Epoch(), From: from, Time: stored.Time()})
		return out, nil
	}
}

// build takes the entries of one ordinary batch. If the first is too large for that, build takes
// only it, and returns its size.
func (x *expander) build(to fragment.LSN) (b fragment.BatchBuilder, tooLarge int) {
	b.Limits.EntryBytesMax = fragment.EntryBytesMax
	for x.at < to && b.Count() < fragment.BatchEntriesMax && b.Len() < fragment.BatchBytesTarget {
		rest := x.entries
		e, ok := rest.Next()
		if !ok {
			x.entries = rest
			break
		}
		size := headerBytes(e.Headers...)
		if size > fragment.HeaderBytesMax {
			e.Headers = omitHeaders(e.Headers)
		}
		err := b.Add(e.Headers, e.Data)
		if err != nil && b.Count() > 0 {
			break
		}
		x.entries = rest
		x.at++
		if err != nil {
			return b, size + len(e.Data)
		}
	}
	return b, 0
}

// headerBytes is the size of headers in a batch. It is exact up to fragment.HeaderBytesMax.
func headerBytes(headers ...fragment.Header) (n int) {
	for _, h := range headers {
		n += 2 + len(h.Key) + min(len(h.Key)>>7, 1) + len(h.Value) + min(len(h.Value)>>7, 1)
	}
	return n
}

// omitHeaders keeps the headers that fit, in order, and adds one that names the others.
func omitHeaders(headers []fragment.Header) (kept []fragment.Header) {
	var names []string
	room := fragment.HeaderBytesMax - omittedBytesMax
	nameRoom := omittedBytesMax - 64
	unnamed := 0
	for _, h := range headers {
		if n := headerBytes(h); n <= room {
			kept = append(kept, h)
			room -= n
		} else if name := fmt.Sprintf("%.40q (%d bytes)", h.Key, len(h.Value)); len(name)+2 <= nameRoom {
			names = append(names, name)
			nameRoom -= len(name) + 2
		} else {
			unnamed++
		}
	}
	if unnamed > 0 {
		names = append(names, fmt.Sprintf("%d more", unnamed))
	}
	return append(kept, fragment.Header{Key: omittedHeader, Value: []byte(strings.Join(names, ", "))})
}
