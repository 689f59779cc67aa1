package server

import (
	"encoding/base64"
	"encoding/binary"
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
}

// epochOf returns the epoch for a batch. The log recognises a repeat only under the epoch that it was stored with.
func (s streamSession) epochOf(sequence uint64) fragment.ProducerEpoch {
	if sequence <= s.raisedAt {
		return s.Epoch - 1
	}
	return s.Epoch
}

// A session's text is, in base64, these varints: sessionVersion, the checksum of the cluster's id, the log, the
// generation, the producer, its epoch, incarnation, first and raisedAt. Clients carry it between nodes of different
// releases, so a later release may only add fields at the end.
const sessionVersion = 1

func (x *streamSet) clusterSum() uint64 { return uint64(crc32.ChecksumIEEE([]byte(x.cfg.Cluster))) }

func (x *streamSet) encode(s streamSession) string {
	fields := []uint64{
		sessionVersion, x.clusterSum(),
		uint64(s.Log), uint64(s.Generation), uint64(s.Producer), uint64(s.Epoch), s.incarnation, s.first, s.raisedAt,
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
	if !whole || version != sessionVersion || cluster != x.clusterSum() || s.first == 0 {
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
