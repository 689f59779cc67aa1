package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// A run holds consecutive extents of a log, or cuts of a chain, without what follows from the one
// before. docs/internals/format.md specifies the bytes.

// levelRuns is the feature level from which snapshots have runs.
const levelRuns uint64 = 6

// runLength bounds the items of a run. The longest run fits into a record.
const runLength = 64

var errRun = fmt.Errorf("it is not a run of 1 to %d items", runLength)

// extentRun is the result of packExtents.
type extentRun []byte

// packExtents encodes 1 to runLength extents. The differences wrap around, so it loses nothing
// even of extents that break the invariants.
func packExtents(extents []Extent) extentRun {
	var irregular uint64
	var before Extent
	for i, x := range extents {
		if x.Previous != before.Attachment || x.First != before.End {
			irregular |= 1 << i
		}
		before = x
	}
	b := binary.AppendUvarint(make([]byte, 0, 1<<10), irregular)
	before = Extent{}
	for i, x := range extents {
		b = binary.AppendVarint(b, int64(x.Epoch-before.Epoch))
		b = binary.AppendUvarint(b, uint64(x.Attachment-before.Attachment))
		b = binary.AppendUvarint(b, uint64(x.End-x.First))
		if irregular&(1<<i) != 0 {
			b = binary.AppendUvarint(b, uint64(x.Attachment-x.Previous))
			b = binary.AppendUvarint(b, uint64(x.First-before.End))
		}
		before = x
	}
	return bytes.Clone(b)
}

// decode appends at most so many of the run's extents to dst. whole says that these were all.
func (run extentRun) decode(dst []Extent, most int) (_ []Extent, whole bool, _ error) {
	r := runReader{left: run}
	irregular := r.uvarint()
	var before Extent
	for i := range most {
		x := Extent{Previous: before.Attachment, First: before.End}
		x.Epoch = before.Epoch + fragment.Epoch(r.varint())
		x.Attachment = before.Attachment + fragment.Attachment(r.uvarint())
		entries := fragment.LSN(r.uvarint())
		if irregular&(1<<i) != 0 {
			x.Previous = x.Attachment - fragment.Attachment(r.uvarint())
			x.First += fragment.LSN(r.uvarint())
		}
		x.End = x.First + entries
		if r.broken {
			return nil, false, errRun
		}
		dst = append(dst, x)
		if len(r.left) == 0 {
			return dst, true, nil
		}
		before = x
	}
	return dst, false, nil
}

// unpack is decode for a run that this process has made.
func (run extentRun) unpack(dst []Extent, most int) []Extent {
	dst, _, err := run.decode(dst, most)
	if err != nil {
		panic(fmt.Errorf("unpack extents in memory: %w", err))
	}
	return dst
}

// putExtents is Frozen.records for all extents of a log.
func (f *Frozen) putExtents(extents []Extent, reused *logRecords, put func(*fsmpb.Record) bool) bool {
	for f.s.cluster.Feature >= levelRuns && len(extents) > unpackedExtents {
		n := min(runLength, len(extents)-unpackedExtents)
		if !put(&fsmpb.Record{Record: &fsmpb.Record_ExtentRun{ExtentRun: &fsmpb.Run{Items: packExtents(extents[:n])}}}) {
			return false
		}
		extents = extents[n:]
	}
	for _, x := range extents {
		if !put(reused.ofExtent(x)) {
			return false
		}
	}
	return true
}

func (l *loader) extentRun(p *fsmpb.Run) error {
	if l.log == nil || len(l.log.Holds) > 0 {
		return errOrder
	}
	if l.s.cluster.Feature < levelRuns {
		return errRunTooEarly
	}
	extents, whole, err := extentRun(p.GetItems()).decode(l.extents, runLength)
	if err != nil || !whole {
		return errRun
	}
	l.extents = extents
	return nil
}

var errRunTooEarly = errors.New("it is a run, which its feature level does not have")

// derivedCut returns the cut that an item of a run stands for. job is zero unless it is compacted.
func derivedCut(e fragment.Epoch, from, to, size uint64, checksum uint32, job fragment.Job) fragment.Cut {
	ref := fragment.IndexRef{Size: size, Checksum: checksum}
	if job.Incarnation == 0 {
		ref.Key = fragment.IndexKey(e, from, to, checksum)
	} else {
		ref.Key = fragment.CompactedIndexKeys(e, job)[0]
	}
	return fragment.Cut{From: from, To: to, Index: ref}
}

// packCuts encodes the first cuts, up to runLength of them or to one that a run cannot hold.
func packCuts(e fragment.Epoch, cuts []fragment.Cut) (run []byte, n int) {
	for _, c := range cuts[:min(len(cuts), runLength)] {
		var job fragment.Job
		if _, id, err := fragment.ParsePackKey(c.Index.Key); err == nil {
			job = id.Job
		}
		if c != derivedCut(e, c.From, c.To, c.Index.Size, c.Index.Checksum, job) {
			break
		}
		run = binary.AppendUvarint(run, c.To-c.From)
		run = binary.AppendUvarint(run, c.Index.Size)
		run = binary.LittleEndian.AppendUint32(run, c.Index.Checksum)
		run = binary.AppendUvarint(run, job.Incarnation)
		if job.Incarnation != 0 {
			run = binary.AppendUvarint(run, job.Index)
		}
		n++
	}
	return run, n
}

// putCuts is Frozen.records for the cuts of a chain.
func (f *Frozen) putCuts(c *Chain, put func(*fsmpb.Record) bool) bool {
	for cuts := c.Cuts; len(cuts) > 0; {
		record, n := f.cutRecord(c.Epoch, cuts)
		if !put(record) {
			return false
		}
		cuts = cuts[n:]
	}
	return true
}

// cutRecord returns a record with the first n cuts.
func (f *Frozen) cutRecord(e fragment.Epoch, cuts []fragment.Cut) (_ *fsmpb.Record, n int) {
	if f.s.cluster.Feature >= levelRuns {
		if run, n := packCuts(e, cuts); n > 0 {
			return &fsmpb.Record{Record: &fsmpb.Record_CutRun{CutRun: &fsmpb.Run{Items: run}}}, n
		}
	}
	return &fsmpb.Record{Record: &fsmpb.Record_Cut{Cut: cutProto(cuts[0])}}, 1
}

func (l *loader) cutRun(p *fsmpb.Run) error {
	if l.chain == nil {
		return errOrder
	}
	if l.s.cluster.Feature < levelRuns {
		return errRunTooEarly
	}
	r := runReader{left: p.GetItems()}
	for range runLength {
		from := l.chain.cutEnd()
		to := from + r.uvarint()
		size := r.uvarint()
		checksum := r.uint32()
		job := fragment.Job{Incarnation: r.uvarint()}
		if job.Incarnation != 0 {
			job.Index = r.uvarint()
		}
		if r.broken {
			break
		}
		l.chain.Cuts = append(l.chain.Cuts, derivedCut(l.chain.Epoch, from, to, size, checksum, job))
		if len(r.left) == 0 {
			return nil
		}
	}
	return errRun
}

// runReader reads numbers. Once it is broken, they mean nothing.
type runReader struct {
	left   []byte
	broken bool
}

func (r *runReader) uvarint() uint64 {
	v, n := binary.Uvarint(r.left)
	r.skip(n)
	return v
}

func (r *runReader) varint() int64 {
	v, n := binary.Varint(r.left)
	r.skip(n)
	return v
}

func (r *runReader) uint32() uint32 {
	if len(r.left) < 4 {
		r.broken = true
		return 0
	}
	v := binary.LittleEndian.Uint32(r.left)
	r.skip(4)
	return v
}

func (r *runReader) skip(n int) {
	if n <= 0 {
		r.broken = true
		return
	}
	r.left = r.left[n:]
}
