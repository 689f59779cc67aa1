package fsm

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// VersionError says that a snapshot was written by a version of wpd that this
// one can't read.
type VersionError struct{ Have, Known uint32 }

func (e *VersionError) Error() string {
	return fmt.Sprintf("snapshot has format version %d, this version of wpd knows %d", e.Have, e.Known)
}

// CorruptError says that a snapshot is damaged.
type CorruptError struct {
	Offset int64 // bytes that were read before it was noticed
	Reason string
	Err    error // may be nil
}

func (e *CorruptError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("corrupt snapshot at byte %d: %s: %v", e.Offset, e.Reason, e.Err)
	}
	return fmt.Sprintf("corrupt snapshot at byte %d: %s", e.Offset, e.Reason)
}

func (e *CorruptError) Unwrap() error { return e.Err }

// Restore reads what Snapshot wrote, to the end of r. A *VersionError and a
// *CorruptError speak of the snapshot; any other error is that of r. What it
// allocates is bounded by what it has read.
//
// known may be other metadata of the cluster, or nil. The result shares the records of the logs that are equal in both.
// known must not change during the call.
func Restore(r io.Reader, known *State) (*State, error) {
	l := &loader{s: New(), known: known}
	sr := &snapshotReader{buf: bufio.NewReaderSize(r, 64<<10), reused: newLogRecords()}
	if err := sr.header(); err != nil {
		return nil, err
	}
	for !l.ended {
		rec, err := sr.record()
		if err != nil {
			return nil, err
		}
		if err := l.load(rec); err != nil {
			return nil, sr.corrupt("bad record", err)
		}
	}
	if err := sr.trailer(); err != nil {
		return nil, err
	}
	l.flush()
	if err := checkRecords(l.s); err != nil {
		return nil, sr.corrupt("the state contradicts itself", err)
	}
	return l.s, nil
}

type snapshotReader struct {
	buf    *bufio.Reader
	sum    uint32
	offset int64
	bytes  [recordBytesMax]byte // of the last read
	reused *logRecords
}

func (r *snapshotReader) corrupt(reason string, err error) error {
	return &CorruptError{Offset: r.offset, Reason: reason, Err: err}
}

// read returns the next n bytes, at most recordBytesMax. They are valid until the next read.
func (r *snapshotReader) read(n int) ([]byte, error) {
	b := r.bytes[:n]
	got, err := io.ReadFull(r.buf, b)
	r.offset += int64(got)
	r.sum = crc32.Update(r.sum, castagnoli, b[:got])
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, r.corrupt("it ends early", io.ErrUnexpectedEOF)
	}
	if err != nil {
		return nil, fmt.Errorf("read snapshot: %w", err)
	}
	return b, nil
}

// ReadByte makes it an io.ByteReader for lengths.
func (r *snapshotReader) ReadByte() (byte, error) {
	b, err := r.read(1)
	if err != nil {
		return 0, err
	}
	return b[0], nil
}

func (r *snapshotReader) header() error {
	b, err := r.read(len(snapshotMagic) + 4)
	if err != nil {
		return err
	}
	if string(b[:len(snapshotMagic)]) != snapshotMagic {
		return r.corrupt("it does not begin like one", nil)
	}
	if v := binary.LittleEndian.Uint32(b[len(snapshotMagic):]); uint64(v) > FeatureLevel || v != SnapshotVersion(uint64(v)) {
		return &VersionError{Have: v, Known: SnapshotVersion(FeatureLevel)}
	}
	return nil
}

// record returns the next record, which is valid until the next call.
func (r *snapshotReader) record() (*fsmpb.Record, error) {
	n, err := r.length()
	if err != nil {
		return nil, err
	}
	b, err := r.read(n)
	if err != nil {
		return nil, err
	}
	// A record that keeps its size without its unknown parts has none. That is much quicker to see than hasUnknown.
	rec := r.reused.emptyFor(b)
	if err := mergeKnown.Unmarshal(b, rec); err == nil && proto.Size(rec) == len(b) {
		return rec, nil
	}
	rec = new(fsmpb.Record)
	if err := proto.Unmarshal(b, rec); err != nil {
		return nil, r.corrupt("bad record", err)
	}
	if hasUnknown(rec.ProtoReflect()) {
		return nil, r.corrupt("a record has unknown parts", nil)
	}
	return rec, nil
}

var mergeKnown = proto.UnmarshalOptions{Merge: true, DiscardUnknown: true}

// The fields of fsmpb.Record that logRecords has.
const (
	fieldLog    protowire.Number = 5
	fieldExtent protowire.Number = 6
)

// emptyFor returns a record into which b can be merged.
func (r *logRecords) emptyFor(b []byte) *fsmpb.Record {
	field, _, _ := protowire.ConsumeTag(b)
	// A damaged record with two fields may have left the other kind behind.
	log, extent := r.log.GetLog(), r.extent.GetExtent()
	switch {
	case field == fieldLog && log != nil:
		r.config = fsmpb.LogConfig{}
		*log = fsmpb.Log{Config: &r.config}
		return r.log
	case field == fieldExtent && extent != nil:
		*extent = fsmpb.Extent{}
		return r.extent
	}
	return new(fsmpb.Record)
}

func (r *snapshotReader) length() (int, error) {
	var n uint64
	for shift := 0; shift < 21; shift += 7 { // three bytes hold recordBytesMax
		b, err := r.ReadByte()
		if err != nil {
			return 0, err
		}
		n |= uint64(b&0x7f) << shift
		if b < 0x80 {
			if n > recordBytesMax {
				break
			}
			return int(n), nil
		}
	}
	return 0, r.corrupt(fmt.Sprintf("a record is longer than %d bytes", recordBytesMax), nil)
}

func (r *snapshotReader) trailer() error {
	want := r.sum
	b, err := r.read(4)
	if err != nil {
		return err
	}
	if have := binary.LittleEndian.Uint32(b); have != want {
		return r.corrupt(fmt.Sprintf("checksum is %08x, not %08x", want, have), nil)
	}
	switch _, err := r.buf.ReadByte(); {
	case err == nil:
		return r.corrupt("bytes follow its end", nil)
	case !errors.Is(err, io.EOF):
		return fmt.Errorf("read snapshot: %w", err)
	}
	return nil
}
