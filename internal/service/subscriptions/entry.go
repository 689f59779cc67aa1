package subscriptions

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

const entryVersion = 1

// entry is one entry of a shard's log.
type entry struct {
	base    fragment.LSN // of the newest snapshot; the entry's own if it is one
	term    uint64
	changes []change
}

// action is what a change does to a subscription, or to a row. The numbers are stored.
type action uint8

const (
	actionReplace action = iota // with exactly this
	actionUpdate                // a subscription keeps its other rows, and a row its spans from the floor on
	actionRemove
)

// change is about one subscription. A removal has only its id.
type change struct {
	action action
	header header
	rows   []rowChange
}

// rowChange has only the id if it is a removal.
type rowChange struct {
	action action
	row
}

const (
	flagSingle = 1 << iota
	flagFailure
	flagDead
	flagLease
	flagExpired
	flagsEnd
)

type encoder []byte

func (b *encoder) numbers(values ...uint64) {
	for _, v := range values {
		*b = binary.AppendUvarint(*b, v)
	}
}

func (b *encoder) texts(values ...string) {
	for _, v := range values {
		b.numbers(uint64(len(v)))
		*b = append(*b, v...)
	}
}

func (b *encoder) rowID(id rowID) { b.numbers(uint64(id.log), uint64(id.kind), id.n) }

func bit(set bool, value uint64) uint64 {
	if set {
		return value
	}
	return 0
}

func (e entry) encode() []byte {
	b := encoder{entryVersion}
	b.numbers(uint64(e.base), e.term)
	for _, c := range e.changes {
		b.numbers(uint64(c.action), c.header.id)
		if c.action == actionRemove {
			continue
		}
		b.header(&c.header)
		b.numbers(uint64(len(c.rows)))
		for i := range c.rows {
			b.row(&c.rows[i])
		}
	}
	return b
}

func (b *encoder) header(h *header) {
	b.texts(h.name, h.source, h.config.DeadLetters, h.owner, h.position, h.warning)
	b.numbers(h.epoch, uint64(h.log), uint64(h.config.Order), uint64(h.config.MaxAttempts), uint64(h.created), bit(h.journal, 1))
	b.numbers(uint64(h.next), h.incarnation, uint64(h.since), h.deadLettered, h.skipped, h.deletedLogs)
	b.numbers(uint64(h.letters.log), h.letters.sequence, uint64(len(h.letters.letters)))
	for _, l := range h.letters.letters {
		b.rowID(l.unit)
		b.numbers(uint64(l.lsn))
	}
}

func (b *encoder) row(r *rowChange) {
	b.numbers(uint64(r.action))
	b.rowID(r.id)
	if r.action == actionRemove {
		return
	}
	f := r.failure
	failed := f != failure{}
	flags := bit(r.singleBelow != 0, flagSingle) | bit(failed, flagFailure) | bit(r.lease.held(), flagLease)
	flags |= bit(f.dead, flagDead) | bit(f.expired, flagExpired)
	b.numbers(flags, uint64(r.floor), uint64(len(r.spans)))
	previous := span{to: r.floor}
	for _, s := range r.spans {
		b.numbers(uint64(s.from-previous.to), uint64(s.to-s.from))
		*b = binary.AppendVarint(*b, int64(s.time-previous.time))
		previous = s
	}
	if r.singleBelow != 0 {
		b.numbers(uint64(r.singleBelow))
	}
	if failed {
		b.numbers(uint64(f.attempts), uint64(f.retryAt), uint64(f.gapTo))
		b.texts(f.text)
	}
	if l := r.lease; l.held() {
		b.numbers(l.term, l.serial, uint64(l.to), uint64(l.duration.Milliseconds()))
	}
}

// decoder reads zeros once it has failed.
type decoder struct {
	rest []byte
	err  error
}

var errShort = errors.New("it ends too early")

func (d *decoder) fail(err error) {
	if d.err == nil {
		d.err = err
	}
	d.rest = nil
}

func (d *decoder) number() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.fail(errShort)
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) signed() int64 {
	v, n := binary.Varint(d.rest)
	if n <= 0 {
		d.fail(errShort)
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

// below reads a number that must be less than end.
func (d *decoder) below(what string, end uint64) uint64 {
	v := d.number()
	if v >= end {
		d.fail(fmt.Errorf("its %s is %d, want less than %d", what, v, end))
		return 0
	}
	return v
}

// count reads the number of the items that follow, each of which has at least one byte.
func (d *decoder) count() int {
	n := d.number()
	if n > uint64(len(d.rest)) {
		d.fail(errShort)
		return 0
	}
	return int(n)
}

func (d *decoder) text() string {
	n := d.count()
	text := string(d.rest[:n])
	d.rest = d.rest[n:]
	return text
}

func (d *decoder) lsn() fragment.LSN { return fragment.LSN(d.number()) }

func (d *decoder) log() fragment.LogID { return fragment.LogID(d.number()) }

func (d *decoder) action() action { return action(d.below("action", uint64(actionRemove)+1)) }

func (d *decoder) rowID() rowID {
	return rowID{log: d.log(), kind: kind(d.below("kind", uint64(kindsEnd))), n: d.number()}
}

func decodeEntry(b []byte) (entry, error) {
	if len(b) == 0 || b[0] != entryVersion {
		return entry{}, fmt.Errorf("it does not begin with the version %d", entryVersion)
	}
	d := &decoder{rest: b[1:]}
	e := entry{base: d.lsn(), term: d.number()}
	for len(d.rest) > 0 {
		c := change{action: d.action()}
		c.header.id = d.number()
		if c.action != actionRemove {
			d.header(&c.header)
			for range d.count() {
				c.rows = append(c.rows, d.row())
			}
		}
		e.changes = append(e.changes, c)
	}
	return e, d.err
}

func (d *decoder) header(h *header) {
	for _, text := range []*string{&h.name, &h.source, &h.config.DeadLetters, &h.owner, &h.position, &h.warning} {
		*text = d.text()
	}
	h.epoch = d.number()
	h.log = d.log()
	h.config.Order = api.Order(d.below("order", uint64(api.OrderNone)+1))
	h.config.MaxAttempts = uint32(d.number())
	h.created = fragment.Micros(d.number())
	h.journal = d.below("flag for journals", 2) == 1
	h.next = d.lsn()
	h.incarnation = d.number()
	h.since = d.log()
	h.deadLettered = d.number()
	h.skipped = d.number()
	h.deletedLogs = d.number()
	h.letters.log = d.log()
	h.letters.sequence = d.number()
	for range d.count() {
		h.letters.letters = append(h.letters.letters, letter{unit: d.rowID(), lsn: d.lsn()})
	}
}

func (d *decoder) row() rowChange {
	r := rowChange{action: d.action()}
	r.id = d.rowID()
	if r.action == actionRemove {
		return r
	}
	flags := d.below("set of flags", flagsEnd)
	r.floor = d.lsn()
	s := span{to: r.floor}
	for range d.count() {
		s.from = s.to + d.lsn()
		s.to = s.from + d.lsn()
		s.time += fragment.Micros(d.signed())
		r.spans = append(r.spans, s)
	}
	if flags&flagSingle != 0 {
		r.singleBelow = d.lsn()
	}
	if flags&flagFailure != 0 {
		r.failure = failure{attempts: uint32(d.number()), retryAt: fragment.Micros(d.number()), gapTo: d.lsn(), text: d.text()}
		r.failure.dead = flags&flagDead != 0
		r.failure.expired = flags&flagExpired != 0
	}
	if flags&flagLease != 0 {
		r.lease = lease{term: d.number(), serial: d.number(), to: d.lsn(), duration: time.Duration(d.number()) * time.Millisecond}
	}
	return r
}
