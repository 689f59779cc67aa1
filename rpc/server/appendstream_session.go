package server

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// streamSession is what one open has given a client, for all streams that resume it. A client can forge one, and gains
// nothing that LogService.Append does not allow it.
type streamSession struct {
	logservice.Claim
	incarnation uint64
	first       uint64 // the sequence at which it began
	raisedAt    uint64 // the last stored sequence when a refusal last raised the epoch; 0: none has

	// These are zero for a named producer.
	anonymous  bool
	offset     int64        // the producer's sequence minus the client's
	borrowedAt fragment.LSN // the log's tail when the producer was opened
}

// borrowing returns the session with an anonymous producer, whose next entry has the client's sequence first.
func (s streamSession) borrowing(o api.Opened, first uint64) streamSession {
	s.Producer = o.ID
	s.Epoch = o.Epoch
	s.first = first
	s.raisedAt = 0
	s.anonymous = true
	s.offset = int64(o.Last+1) - int64(first)
	s.borrowedAt = o.Tail
	return s
}

// claim returns what shows that the session is fenced. An anonymous producer is no part of it, because it can be replaced.
func (s streamSession) claim() logservice.Claim {
	if s.anonymous {
		return logservice.Claim{Log: s.Log, Generation: s.Generation}
	}
	return s.Claim
}

// batchMeta returns the header of the batch that has a sequence of the client.
func (s streamSession) batchMeta(sequence uint64) fragment.BatchMeta {
	meta := fragment.BatchMeta{
		Producer: s.Producer, ProducerEpoch: s.epochOf(sequence), Generation: s.Generation,
		FirstSeq:  sequence + uint64(s.offset),
		LowestSeq: 1, // the node cannot know which answers have reached the client
	}
	if s.anonymous { // the producer's earlier writers need theirs no more
		meta.LowestSeq = s.first + uint64(s.offset)
	}
	return meta
}

// clientSequence returns the client's number for a sequence of the producer; 0 if that lies before the client's first.
func (s streamSession) clientSequence(sequence uint64) uint64 {
	return uint64(max(int64(sequence)-s.offset, 0))
}

// inClientSequences returns an error of the log with the sequences that the client knows.
func (s streamSession) inClientSequences(err error) error {
	e, ok := errors.AsType[*api.SequenceError](err)
	if !ok || s.offset == 0 {
		return err
	}
	return &api.SequenceError{Have: s.clientSequence(e.Have), Last: s.clientSequence(e.Last), Conflict: e.Conflict}
}

// epochOf returns the epoch for a batch. The log recognises a repeat only under the epoch that it was stored with.
func (s streamSession) epochOf(sequence uint64) fragment.ProducerEpoch {
	if sequence <= s.raisedAt {
		return s.Epoch - 1
	}
	return s.Epoch
}

// A session's text is, in base64, these varints: sessionVersion, the checksum of the cluster's id, the log, the
// generation, the producer, its epoch, incarnation, first and raisedAt. That of an anonymous session has
// anonymousVersion instead, and offset and borrowedAt follow. Clients carry the text between nodes of different
// releases, so a later release may only add fields at the end.
const (
	sessionVersion   = 1
	anonymousVersion = 2
)

func (x *streamSet) clusterSum() uint64 { return uint64(crc32.ChecksumIEEE([]byte(x.cfg.Cluster))) }

func (x *streamSet) encode(s streamSession) string {
	fields := []uint64{
		sessionVersion, x.clusterSum(),
		uint64(s.Log), uint64(s.Generation), uint64(s.Producer), uint64(s.Epoch), s.incarnation, s.first, s.raisedAt,
	}
	if s.anonymous {
		fields[0] = anonymousVersion
		fields = append(fields, uint64(s.offset), uint64(s.borrowedAt))
	}
	var b []byte
	for _, f := range fields {
		b = binary.AppendUvarint(b, f)
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

var errBadResume = fmt.Errorf("%w: resume is not a value that this cluster has given out; pass it unchanged", api.ErrInvalid)

// Decode returns the session of a streamOpened.Resume. The caller must check the permission on its log.
func (x *streamSet) Decode(resume string) (streamSession, error) {
	b, err := base64.RawURLEncoding.DecodeString(resume)
	whole := err == nil
	next := func() uint64 {
		v, n := binary.Uvarint(b)
		whole = whole && n > 0
		b = b[max(n, 0):]
		return v
	}
	version := next()
	cluster := next()
	var s streamSession
	s.Log = fragment.LogID(next())
	s.Generation = fragment.Generation(next())
	s.Producer = fragment.ProducerID(next())
	s.Epoch = fragment.ProducerEpoch(next())
	s.incarnation = next()
	s.first = next()
	s.raisedAt = next()
	s.anonymous = version == anonymousVersion
	if s.anonymous {
		s.offset = int64(next())
		s.borrowedAt = fragment.LSN(next())
	}
	known := version == sessionVersion || s.anonymous
	if !whole || !known || cluster != x.clusterSum() || s.first == 0 {
		return streamSession{}, errBadResume
	}
	return s, nil
}

// resumableError ends a stream, and has the value with which the next one resumes.
type resumableError struct {
	error
	resume string
}

func (e *resumableError) Unwrap() error { return e.error }

// Resume is for rpc.ToError.
func (e *resumableError) Resume() string { return e.resume }
