package postgres

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"iter"
	"time"
)

// The layout of WAL, as a 64-bit little-endian PostgreSQL writes it.
const (
	pageHeaderBytes    = 24
	segmentHeaderBytes = 40 // of a segment's first page
	recordHeaderBytes  = 24
	pageBytesMax       = 64 << 10
	pageHasRest        = 1 // a flag: the page begins with the rest of a record

	// Offsets in a record's header.
	recordXIDAt     = 4
	recordInfoAt    = 16
	recordManagerAt = 17
	recordCRCAt     = 20

	// Resource managers, and the kinds of their records.
	managerWAL             = 0
	managerTransaction     = 1
	managerTablespace      = 5
	kindShutdownCheckpoint = 0x00
	kindCheckpoint         = 0x10
	kindRestorePoint       = 0x70
	kindCommit             = 0x00
	kindAbort              = 0x20
	kindCommitPrepared     = 0x30
	kindAbortPrepared      = 0x40
	kindCreate             = 0x00

	magic18 = 0xD118 // the first two bytes of PostgreSQL 18's pages
)

var (
	le            = binary.LittleEndian
	castagnoli    = crc32.MakeTable(crc32.Castagnoli)
	postgresEpoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
)

// walRecord is a record of PostgreSQL's WAL. Its pieces point into the pages that hold it.
type walRecord struct {
	start, end Position
	pieces     [][]byte
	missing    int // bytes that lie beyond the pages
	magic      uint16
}

// walRecords yields the records that begin in wal, which begins with a page at base. Only the last one
// can have missing bytes. A record is valid until the next one is yielded.
func walRecords(wal []byte, base, segment, pageSize Position) iter.Seq[*walRecord] {
	return func(yield func(*walRecord) bool) {
		var r walRecord
		for at := base; len(wal) >= pageHeaderBytes; at += pageSize {
			page := wal[:min(int(pageSize), len(wal))]
			wal = wal[len(page):]
			offset := pageHeaderBytes
			if at%segment == 0 {
				offset = min(segmentHeaderBytes, len(page))
			}
			// take adds the next n bytes to r, as far as this page has them.
			take := func(n int) bool {
				piece := page[offset:min(offset+n, len(page))]
				r.pieces = append(r.pieces, piece)
				r.missing = n - len(piece)
				r.end = at + Position(offset+len(piece))
				offset += (len(piece) + 7) &^ 7
				return r.missing > 0 || yield(&r)
			}
			switch rest := int(le.Uint32(page[16:])); {
			case Position(le.Uint64(page[8:])) != at: // the unused pages after a switch to the next segment
				r.missing = 0
				continue
			case le.Uint16(page[2:])&pageHasRest == 0: // a crash may have cut the previous record short
				r.missing = 0
			case rest != r.missing || rest == 0:
				r.missing = 0
				offset += (rest + 7) &^ 7
			case !take(rest):
				return
			}
			for offset+4 <= len(page) && le.Uint32(page[offset:]) >= recordHeaderBytes {
				r = walRecord{start: at + Position(offset), pieces: r.pieces[:0], magic: le.Uint16(page)}
				if !take(int(le.Uint32(page[offset:]))) {
					return
				}
			}
		}
		if r.missing > 0 {
			yield(&r)
		}
	}
}

// pageSizeOf reads the header of the segment that begins at start.
func pageSizeOf(segment []byte, start Position) (Position, error) {
	if len(segment) >= segmentHeaderBytes && Position(le.Uint64(segment[8:])) == start {
		if size := le.Uint32(segment[36:]); size >= 1<<10 && size <= pageBytesMax && size&(size-1) == 0 {
			return Position(size), nil
		}
	}
	return 0, refuse(ErrConflict, "", "the WAL at %v does not begin a segment of a 64-bit little-endian PostgreSQL", start)
}

// header returns a byte of the record's header, and whether the pages have it.
func (r *walRecord) header(offset int) (byte, bool) {
	for _, piece := range r.pieces {
		if offset < len(piece) {
			return piece[offset], true
		}
		offset -= len(piece)
	}
	return 0, false
}

// is reports whether the record has this resource manager, and one of these kinds.
func (r *walRecord) is(manager byte, kinds ...byte) bool {
	if m, ok := r.header(recordManagerAt); !ok || m != manager {
		return false
	}
	info, _ := r.header(recordInfoAt) // it precedes the manager
	if manager == managerTransaction {
		info &= 0x7F // the highest bit is a flag
	}
	return bytes.IndexByte(kinds, info&0xF0) >= 0
}

// join returns a copy of the record, and the main data within it. The record must refer to no block.
func (r *walRecord) join() (whole, data []byte) {
	whole = bytes.Join(r.pieces, nil)
	for rest := whole[recordHeaderBytes:]; len(rest) >= 5; {
		switch rest[0] {
		case 252: // the top-level transaction
			rest = rest[5:]
		case 253: // the replication origin
			rest = rest[3:]
		case 254: // a length of four bytes
			return whole, rest[5:]
		case 255: // a length of one byte
			return whole, rest[2:]
		default:
			return whole, nil
		}
	}
	return whole, nil
}

func recordCRC(whole []byte) uint32 {
	return crc32.Update(crc32.Checksum(whole[recordHeaderBytes:], castagnoli), castagnoli, whole[:recordCRCAt])
}

// transactionEnd returns the transaction that the record commits or aborts, and when it did.
func (r *walRecord) transactionEnd() (xid uint32, at time.Time, ok bool) {
	if !r.is(managerTransaction, kindCommit, kindAbort, kindCommitPrepared, kindAbortPrepared) {
		return 0, at, false
	}
	whole, data := r.join()
	if len(data) < 8 {
		return 0, at, false
	}
	at, data = timestamp(data), data[8:]
	if r.is(managerTransaction, kindCommit, kindAbort) {
		return le.Uint32(whole[recordXIDAt:]), at, true
	}
	// The ID of a prepared transaction follows the optional parts that the flags announce.
	next := func() (n uint32) {
		if len(data) >= 4 {
			n, data = le.Uint32(data), data[4:]
		}
		return n
	}
	flags, statistics := next(), 12
	if r.magic >= magic18 {
		statistics = 16
	}
	if flags&1 != 0 { // the database and its tablespace
		data = data[min(8, len(data)):]
	}
	// Subtransactions, dropped files, dropped statistics, and cache invalidations.
	for _, list := range []struct{ bit, itemBytes int }{{1, 4}, {2, 12}, {8, statistics}, {3, 16}} {
		if flags&(1<<list.bit) != 0 {
			n := int(next())
			data = data[min(n*list.itemBytes, len(data)):]
		}
	}
	return next(), at, true
}

// restorePoint returns the name that pg_create_restore_point gave the record, if it made it, and when it did.
func (r *walRecord) restorePoint() (name string, at time.Time) {
	if !r.is(managerWAL, kindRestorePoint) {
		return "", at
	}
	_, data := r.join()
	if len(data) < 8 {
		return "", at
	}
	text, _, _ := bytes.Cut(data[8:], []byte{0})
	return string(text), timestamp(data)
}

func timestamp(data []byte) time.Time {
	return time.UnixMicro(postgresEpoch.UnixMicro() + int64(le.Uint64(data))).UTC()
}

var errScanEnded = errors.New("the scan has ended")

// recordScanner is a writer that takes WAL from the start of a segment on.
type recordScanner struct {
	visit             func(*walRecord) bool
	segment, pageSize Position
	base, next        Position // of the buffer, and of the first record to visit
	buffer            []byte
	kept              int // bytes that the last scan left in the buffer
}

func (s *recordScanner) Write(data []byte) (int, error) {
	s.buffer = append(s.buffer, data...)
	// Waiting for twice the bytes keeps the cost of a very long record linear.
	if len(s.buffer) < max(2*s.kept, pageBytesMax) {
		return len(data), nil
	}
	return len(data), s.scan()
}

func (s *recordScanner) scan() (err error) {
	if len(s.buffer) == 0 {
		return nil
	}
	if s.pageSize == 0 {
		if s.pageSize, err = pageSizeOf(s.buffer, s.base); err != nil {
			return err
		}
	}
	keep := s.base + Position(len(s.buffer))
	for r := range walRecords(s.buffer, s.base, s.segment, s.pageSize) {
		switch {
		case r.missing > 0:
			keep = r.start
		case r.start < s.next:
		case !s.visit(r):
			return errScanEnded
		default:
			s.next = r.end
		}
	}
	keep -= keep % s.pageSize
	s.buffer = s.buffer[:copy(s.buffer, s.buffer[keep-s.base:])]
	s.base, s.kept = keep, len(s.buffer)
	return nil
}

// scanWAL visits the records within [from, to) of a timeline's history, until visit returns false.
func (c *catalog) scanWAL(ctx context.Context, target *timeline, from, to Position, visit func(*walRecord) bool) error {
	return c.scanAndCopyWAL(ctx, io.Discard, target, from, to, visit)
}

// scanAndCopyWAL also writes what it reads to out: from the start of from's segment to at least the last record that it visits.
func (c *catalog) scanAndCopyWAL(ctx context.Context, out io.Writer, target *timeline, from, to Position, visit func(*walRecord) bool) (err error) {
	at := from.segmentStart(c.segmentSize())
	s := &recordScanner{visit: visit, segment: c.segmentSize(), base: at, next: from}
	for _, span := range append(target.ancestors[:len(target.ancestors):len(target.ancestors)], ancestor{target.ID, to}) {
		if t := c.timeline(span.timeline); t != nil && at < min(span.end, to) && err == nil {
			var w *storedWAL
			if w, err = c.openWAL(ctx, t); err == nil {
				at, err = c.copyWAL(ctx, io.MultiWriter(out, s), w, at, min(span.end, to))
			}
		}
	}
	if err == nil || errors.Is(err, ErrGap) { // the record that visit wants may precede the gap
		if errLast := s.scan(); errLast != nil {
			err = errLast
		}
	}
	if errors.Is(err, errScanEnded) {
		return nil
	}
	return err
}
