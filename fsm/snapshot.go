package fsm

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// A snapshot is
//
//	magic      8 bytes  "wpdmeta\n"
//	version    u32      see SnapshotVersion
//	records    each its length as a uvarint, then a fsmpb.Record
//	checksum   u32      CRC32C of all before it
//
// with integers little-endian, and the records in the order that
// fsmpb/fsm.proto gives, the last one counting those before it. Equal states
// have equal snapshots.
const (
	snapshotMagic = "wpdmeta\n"

	// recordBytesMax is above the largest record. Only a token, from level 9 on, can have more than
	// the 4 KiB that earlier levels allow.
	recordBytesMax = 5 << 10
)

// SnapshotVersion returns the format version of snapshots and checkpoints at a feature level. From
// level 4 on it is the level, so that an older wpd stops at a newer format. It would take the
// records for damage, and might recover without them.
func SnapshotVersion(level uint64) uint32 {
	if level < 4 {
		return 1
	}
	return uint32(level)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Frozen is a State at one moment. It is safe for concurrent use, also while
// that State goes on.
type Frozen struct {
	s       *State
	copying sync.Mutex // a copy marks the trees of s as shared
}

// Freeze returns the state as it is now. It takes a microsecond, whatever the
// size; what changes afterwards is copied as it changes.
func (s *State) Freeze() *Frozen {
	s.holders = nil // a map, which the two can't share; it is made again if need be
	f := *s
	f.nodes = cloneTree(s.nodes)
	f.chains = cloneTree(s.chains)
	f.unsealed = cloneTree(s.unsealed)
	f.logs = cloneTree(s.logs)
	f.names = cloneTree(s.names)
	f.forks = cloneTree(s.forks)
	f.chainLinks = cloneTree(s.chainLinks)
	f.chainUses = cloneTree(s.chainUses)
	f.keyLinks = cloneTree(s.keyLinks)
	f.changes.borrowed = true
	f.formerIDs = cloneTree(s.formerIDs)
	f.created = cloneTree(s.created)
	f.trash = cloneTree(s.trash)
	f.trashLinks = cloneTree(s.trashLinks)
	f.deleted = s.deleted.clone()
	return &Frozen{s: &f}
}

// Copy returns the metadata as a State of the caller's own. Like Freeze, it takes
// a microsecond, and shares all records.
func (f *Frozen) Copy() *State {
	f.copying.Lock()
	defer f.copying.Unlock()
	return f.s.Freeze().s
}

// Unsealed is State.Unsealed.
func (f *Frozen) Unsealed() iter.Seq[*Chain] { return f.s.Unsealed() }

// Snapshot writes the state to w, for Restore.
func (s *State) Snapshot(w io.Writer) error {
	_, err := s.Freeze().WriteTo(w)
	return err
}

// WriteTo writes a snapshot for Restore, and returns how many bytes it wrote.
func (f *Frozen) WriteTo(w io.Writer) (int64, error) {
	sw := newSnapshotWriter(w, f.s.cluster.Feature)
	f.records(sw.readableRecord)
	return sw.finish()
}

// records calls put with all but the end record, in order, until put returns
// false. put must not keep a record.
func (f *Frozen) records(put func(*fsmpb.Record) bool) {
	s := f.s
	if !put(&fsmpb.Record{Record: &fsmpb.Record_Head{Head: s.headProto()}}) {
		return
	}
	for n := range s.Nodes() {
		if !put(&fsmpb.Record{Record: &fsmpb.Record_Node{Node: n.proto()}}) {
			return
		}
	}
	for c := range s.Chains() {
		if !put(&fsmpb.Record{Record: &fsmpb.Record_Chain{Chain: c.proto()}}) {
			return
		}
		if !f.putCuts(c, put) || !c.accepted.put(put) {
			return
		}
	}
	reused := newLogRecords()
	for l := range ascend(s.logs) {
		if !f.putLog(l, 0, reused, put) {
			return
		}
	}
	if !f.putTrash(reused, put) {
		return
	}
	for _, t := range s.tokens {
		if !put(&fsmpb.Record{Record: &fsmpb.Record_Token{Token: t.proto()}}) {
			return
		}
	}
	s.deleted.put(put)
}

// putLog is records for one log. trashTail is 0 unless the log is in the trash.
func (f *Frozen) putLog(l *Log, trashTail fragment.LSN, reused *logRecords, put func(*fsmpb.Record) bool) bool {
	reused.extents = l.appendExtents(reused.extents[:0])
	if !put(reused.ofLog(l, trashTail)) || !f.putExtents(reused.extents, reused, put) {
		return false
	}
	if l.Mirror != nil && !put(&fsmpb.Record{Record: &fsmpb.Record_MirrorState{MirrorState: l.Mirror.proto()}}) {
		return false
	}
	for _, h := range l.Holds {
		if !put(&fsmpb.Record{Record: &fsmpb.Record_Hold{Hold: &fsmpb.Hold{Name: h.Name, From: uint64(h.From)}}}) {
			return false
		}
	}
	for _, x := range l.Snapshots {
		if !put(&fsmpb.Record{Record: &fsmpb.Record_LogSnapshot{LogSnapshot: x.proto()}}) {
			return false
		}
	}
	for _, x := range l.ValueSpans {
		if !put(&fsmpb.Record{Record: &fsmpb.Record_ValueSpan{ValueSpan: x.proto()}}) {
			return false
		}
	}
	return putForkLists(l.Fork, put)
}

// snapshotWriter keeps the first error and writes nothing after it.
type snapshotWriter struct {
	buf     *bufio.Writer
	scratch []byte
	length  [binary.MaxVarintLen64]byte
	sum     uint32
	bytes   int64
	records uint64
	err     error
}

func newSnapshotWriter(w io.Writer, level uint64) *snapshotWriter {
	sw := &snapshotWriter{buf: bufio.NewWriterSize(w, 64<<10)}
	sw.write(binary.LittleEndian.AppendUint32([]byte(snapshotMagic), SnapshotVersion(level)))
	return sw
}

// finish writes what follows the records, and returns how many bytes there
// are in all.
func (w *snapshotWriter) finish() (int64, error) {
	w.record(&fsmpb.Record{Record: &fsmpb.Record_End{End: &fsmpb.End{Records: w.records}}})
	w.write(binary.LittleEndian.AppendUint32(nil, w.sum))
	if w.err == nil {
		w.err = w.buf.Flush()
	}
	if w.err != nil {
		return w.bytes, fmt.Errorf("write snapshot: %w", w.err)
	}
	return w.bytes, nil
}

func (w *snapshotWriter) write(b []byte) {
	if w.err != nil {
		return
	}
	n, err := w.buf.Write(b)
	w.sum = crc32.Update(w.sum, castagnoli, b[:n])
	w.bytes += int64(n)
	w.err = err
}

// readableRecord is record, but fails on one that Restore would refuse for its length.
func (w *snapshotWriter) readableRecord(r *fsmpb.Record) bool {
	if w.record(r) && len(w.scratch) > recordBytesMax {
		w.err = fmt.Errorf("record %d has %d bytes, the limit is %d", w.records, len(w.scratch), recordBytesMax)
	}
	return w.err == nil
}

func (w *snapshotWriter) record(r *fsmpb.Record) bool {
	b, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(w.scratch[:0], r)
	if err != nil {
		w.err = err
		return false
	}
	w.scratch = b
	w.write(binary.AppendUvarint(w.length[:0], uint64(len(b))))
	w.write(b)
	w.records++
	return w.err == nil
}
