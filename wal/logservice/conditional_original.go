package logservice

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Reader is the part of Reads that FindOriginal needs.
type Reader interface {
	Read(ctx context.Context, r api.ReadRequest) (api.Stream, error)
}

// FindOriginal returns the LSNs and time with which an earlier attempt has stored the request. tail is a durable tail
// of the log beyond IfTail. Errors: *api.TailError if another append has that LSN; *api.TrimmedError if
// a trim or compaction has removed its entry; api.ErrInvalid if the id is there with other entries; those of a read.
func (r Conditional) FindOriginal(ctx context.Context, logs Reader, log fragment.LogID, tail fragment.LSN) (api.Ack, error) {
	s := search{Conditional: r, tail: tail}
	end := r.IfTail + fragment.LSN(len(r.Entries))
	to := min(end, tail)
	// The read shows the log as it is stored: it neither skips the entries of transactions nor waits for them.
	stream, err := logs.Read(ctx, api.ReadRequest{
		Log: log, From: api.FromLSN, Value: uint64(r.IfTail), To: to, Level: api.Level{AtLeast: to - 1},
		Uncommitted: true,
	})
	if err != nil {
		return api.Ack{}, err
	}
	defer stream.Close() //nolint:errcheck // it has only read
	for {
		chunk, err := stream.Next(ctx)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return api.Ack{}, err
		}
		for _, b := range chunk.Batches {
			if err := s.compareBatch(b, chunk.From, chunk.To); err != nil {
				return api.Ack{}, err
			}
		}
	}
	switch {
	case !s.found:
		return api.Ack{}, &api.TrimmedError{LSN: r.IfTail, First: to}
	case end > tail:
		return api.Ack{}, s.otherEntries()
	}
	return api.Ack{From: r.IfTail, To: end, Time: s.time}, nil
}

// search compares the entries of a log with those of a request. Compaction may have removed any of them.
type search struct {
	Conditional
	tail  fragment.LSN
	found bool            // the entry at IfTail has the id
	time  fragment.Micros // of that entry
}

// compareBatch returns an error if the batch's entries in [from, to) show that the request is not stored.
func (s *search) compareBatch(b fragment.Batch, from, to fragment.LSN) error {
	if b.Codec() == fragment.CodecKafka { // it is a Kafka producer's, and may be costly to decompress
		return s.notOurs()
	}
	entries, err := b.Entries()
	if err != nil {
		return err
	}
	for e, ok := entries.Next(); ok; e, ok = entries.Next() {
		lsn := entries.LSN()
		switch {
		case lsn < from || lsn >= to:
			continue
		case s.found:
		case lsn != s.IfTail:
			return &api.TrimmedError{LSN: s.IfTail, First: lsn}
		case !slices.ContainsFunc(e.Headers, s.isID):
			return s.notOurs()
		default:
			s.found = true
			s.time = entries.Time()
		}
		want := s.Stored(int(lsn - s.IfTail))
		if !bytes.Equal(e.Data, want.Data) || !slices.EqualFunc(e.Headers, want.Headers, equalHeaders) {
			return s.otherEntries()
		}
	}
	return entries.Err()
}

func (s *search) isID(h fragment.Header) bool { return equalHeaders(h, s.idHeader()) }

func equalHeaders(a, b fragment.Header) bool { return a.Key == b.Key && bytes.Equal(a.Value, b.Value) }

// notOurs returns the error for an entry that the request has not stored.
func (s *search) notOurs() error {
	if s.found {
		return s.otherEntries()
	}
	return &api.TailError{Want: s.IfTail, Tail: s.tail}
}

func (s *search) otherEntries() error {
	return fmt.Errorf("%w: an append with the id %q has stored other entries at LSN %d; want the same entries in a repeat, and a new id otherwise", api.ErrInvalid, s.ID, s.IfTail)
}
