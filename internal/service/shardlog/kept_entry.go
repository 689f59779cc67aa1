package shardlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// keptVersion begins an entry that has a keptPrefix. No table's entry, and no part, begins with it.
const keptVersion = 129

// The flags of a record, and those of a position.
const (
	flagEvicted = 1
	flagLost    = 2

	flagHold     = 1
	flagMirrored = 2
)

// keptPrefix is what precedes the table's own entry in a shard's log.
type keptPrefix struct {
	seen    KeptMark
	records []KeptRecord
}

// Wrap puts the changes before a table's entry, or all records if that is a snapshot. A shard that has never
// seen an item stores the entry as it is.
func (k *keptRecords) Wrap(entry []byte, snapshot bool) []byte {
	if k.Seen.ID == 0 && len(k.byItem) == 0 {
		return entry
	}
	ids := slices.Clone(k.changed)
	if snapshot {
		ids = slices.Collect(maps.Keys(k.byItem))
	}
	slices.Sort(ids)
	p := keptPrefix{seen: k.Seen}
	for _, id := range slices.Compact(ids) {
		if r, ok := k.byItem[id]; ok {
			p.records = append(p.records, r)
		}
	}
	return append(p.encode(), entry...)
}

// Replay applies the prefix of a stored entry.
func (k *keptRecords) Replay(p keptPrefix, snapshot bool) {
	if snapshot {
		*k = keptRecords{}
	}
	k.Seen = p.seen
	for _, r := range p.records {
		k.put(r)
	}
}

type keptEncoder []byte

func (b *keptEncoder) numbers(all ...uint64) {
	for _, n := range all {
		*b = binary.AppendUvarint(*b, n)
	}
}

func (b *keptEncoder) texts(all ...string) {
	for _, s := range all {
		b.numbers(uint64(len(s)))
		*b = append(*b, s...)
	}
}

func flagIf(set bool, flag uint64) uint64 {
	if set {
		return flag
	}
	return 0
}

func (p keptPrefix) encode() []byte {
	b := keptEncoder{keptVersion}
	b.numbers(uint64(p.seen.ID), uint64(p.seen.Time), uint64(len(p.records)))
	for _, r := range p.records {
		b.numbers(uint64(r.Item.ID), uint64(r.Item.Time))
		b.texts(r.Owner)
		b.numbers(flagIf(r.Evicted, flagEvicted) | flagIf(r.Outcome.Lost, flagLost))
		b.numbers(uint64(r.Restored), uint64(r.Outcome.Restored), uint64(r.Outcome.Lowered), uint64(r.Outcome.Refused))
		b.numbers(uint64(len(r.Positions)))
		for _, x := range r.Positions {
			b.numbers(uint64(x.Partition), uint64(x.LSN), flagIf(x.Hold, flagHold)|flagIf(x.Mirrored, flagMirrored), uint64(x.Retention.Milliseconds()))
			b.texts(x.Name, x.Metadata, x.Token)
		}
	}
	return b
}

// unwrapKept reverses Wrap. An entry without a prefix has the zero one.
func unwrapKept(stored []byte) (p keptPrefix, entry []byte, _ error) {
	if len(stored) == 0 || stored[0] != keptVersion {
		return p, stored, nil
	}
	d := &keptDecoder{rest: stored[1:]}
	p.seen = d.mark()
	for n := d.count(); n > 0 && d.err == nil; n-- {
		p.records = append(p.records, d.record())
	}
	return p, d.rest, d.err
}

// keptDecoder returns zeros after an error.
type keptDecoder struct {
	rest []byte
	err  error
}

var errTruncated = errors.New("it ends in the positions that are kept for the trash")

func (d *keptDecoder) fail(err error) {
	d.rest = nil
	if d.err == nil {
		d.err = err
	}
}

func (d *keptDecoder) number() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.fail(errTruncated)
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *keptDecoder) upTo(most uint64, what string) uint64 {
	n := d.number()
	if n > most {
		d.fail(fmt.Errorf("the positions that are kept for the trash have the %s %d, want at most %d", what, n, most))
		return 0
	}
	return n
}

func (d *keptDecoder) count() int {
	n := d.number()
	if n > uint64(len(d.rest)) {
		d.fail(errTruncated)
		return 0
	}
	return int(n)
}

func (d *keptDecoder) text() string {
	n := d.count()
	s := string(d.rest[:n])
	d.rest = d.rest[n:]
	return s
}

func (d *keptDecoder) mark() KeptMark {
	return KeptMark{ID: fragment.LogID(d.number()), Time: fragment.Micros(d.number())}
}

func (d *keptDecoder) record() KeptRecord {
	r := KeptRecord{Item: d.mark(), Owner: d.text()}
	flags := d.upTo(flagEvicted|flagLost, "flags")
	r.Evicted = flags&flagEvicted != 0
	r.Restored = fragment.LogID(d.number())
	r.Outcome = KeptOutcome{Restored: int(d.number()), Lowered: int(d.number()), Refused: int(d.number()), Lost: flags&flagLost != 0}
	for n := d.count(); n > 0 && d.err == nil; n-- {
		r.Positions = append(r.Positions, d.position())
	}
	return r
}

func (d *keptDecoder) position() (p KeptPosition) {
	p.Partition = int(d.upTo(math.MaxInt32, "partition"))
	p.LSN = fragment.LSN(d.number())
	flags := d.upTo(flagHold|flagMirrored, "flags")
	p.Hold = flags&flagHold != 0
	p.Mirrored = flags&flagMirrored != 0
	p.Retention = time.Duration(d.upTo(math.MaxInt64/uint64(time.Millisecond), "retention")) * time.Millisecond
	p.Name = d.text()
	p.Metadata = d.text()
	p.Token = d.text()
	return p
}
