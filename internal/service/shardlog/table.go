package shardlog

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
)

// A snapshot is due after deltasMin other entries, if these have a quarter of its size, and after
// deltasMax in any case. That bounds both the bytes written and the entries that a take-over reads.
// A snapshot that exceeds one entry lasts for so many times longer, so that it costs a change no more.
const (
	deltasMin = 32
	deltasMax = 1024
)

// Table is the content of a shard. It embeds Progress. Only one goroutine uses it.
type Table interface {
	// Replay applies a stored entry, and returns the LSN of the snapshot that the entry builds on.
	// If that is lsn, the entry is a snapshot and replaces everything.
	Replay(lsn fragment.LSN, entry []byte) (base fragment.LSN, err error)
	// Lost says that so many entries could not be replayed.
	Lost(entries uint64)
	// Drop forgets what is about deleted logs. Log ids are never reused, so no entry records that.
	Drop(deleted func(fragment.LogID) bool)
	// SetBack lowers each position to its limit after a recovery, as changes of the round.
	SetBack(limit Limit) error

	// Changes grows with each change of the round, from 0.
	Changes() int
	// Pending returns the entry that stores the changes at Tail, and its base. It must be a
	// snapshot if SnapshotDue.
	Pending() (entry []byte, base fragment.LSN)
	// Settle ends the round. It takes the changes back unless they were stored.
	Settle(stored bool)

	progress() *Progress
}

// Limit returns the position of a named consumer, or the end that a recovery left the log with if
// that is lower.
type Limit func(name string, log fragment.LogID, lsn fragment.LSN) (fragment.LSN, error)

// Progress says how much of its log a table shows.
type Progress struct {
	last     fragment.LSN // that was read or written
	applied  fragment.LSN // where the last complete entry ends; only parts follow it
	assembly assembly

	base       fragment.LSN
	baseBytes  int
	deltas     int // since base
	deltaBytes int

	checked  bool                // no position is beyond what a recovery kept: see setBack
	recovery *positions.Recovery // that came after applied; nil: none is known

	kept     keptRecords
	followed fragment.LogID // the highest id of a log when followTrash last ran on this content; 0: it must run
}

//lint:ignore U1000 the tables of other packages get it by embedding
func (p *Progress) progress() *Progress { return p }

// Tail returns the LSN before which all entries are applied.
func (p *Progress) Tail() fragment.LSN { return p.last + 1 }

// CompleteTail is Tail without the parts of an entry that its writer may still complete.
func (p *Progress) CompleteTail() fragment.LSN { return p.applied + 1 }

// Base returns the LSN of the newest snapshot; 0: the next entry must be one.
func (p *Progress) Base() fragment.LSN { return p.base }

// SnapshotDue reports whether the next entry must be a snapshot.
func (p *Progress) SnapshotDue() bool {
	tooMany := p.deltas >= deltasMax*(1+p.baseBytes/fragment.EntryBytesMax)
	tooLarge := p.deltas >= deltasMin && p.deltaBytes >= p.baseBytes/4
	return p.base == 0 || tooMany || tooLarge
}

// advance notes that the table is as of an entry of so many bytes, which is stored from first to last.
func (p *Progress) advance(first, last, base fragment.LSN, bytes int) {
	p.last, p.applied = last, last
	p.assembly, p.recovery = assembly{}, nil
	if base == first {
		p.base, p.baseBytes = base, bytes
		p.deltas, p.deltaBytes = 0, 0
		return
	}
	p.deltas++
	p.deltaBytes += bytes
}

// replay advances a table by what its log has at an LSN, and returns the base that is named there.
func replay(t Table, lsn fragment.LSN, stored []byte) (fragment.LSN, error) {
	p := t.progress()
	first, entry := lsn, stored
	if isPart(stored) {
		part, err := decodePart(stored)
		if err != nil {
			return 0, err
		}
		if !p.assembly.add(lsn, part) {
			p.last = lsn
			return part.base, nil
		}
		first, entry = p.assembly.first, p.assembly.data
	}
	prefix, own, err := unwrapKept(entry)
	if err != nil {
		return 0, err
	}
	base, err := t.Replay(first, own)
	if err == nil {
		p.kept.Replay(prefix, base == first)
		p.followed = 0
		p.advance(first, lsn, base, len(entry))
	}
	return base, err
}
