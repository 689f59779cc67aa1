package groups

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// The versions of an entry. The first is only read. It lacks tokens, incremental groups, transactions, and the
// epoch, time and retention of an offset.
const (
	firstVersion    = 1
	extendedVersion = 2
)

// The flags of a record.
const (
	flagDrop        = 1 << iota // what was stored of the group is gone
	flagKeep                    // the group exists; its time and offsets follow
	flagClassic                 // a generation of the classic protocol follows
	flagIncremental             // one of an incremental group follows
	flagPartial                 // that has only the members that have changed
	flagPending                 // the record has no name and no other flag, and holds the offsets of a transaction
)

// entry is one entry of a shard's log.
type entry struct {
	base    fragment.LSN // of the newest snapshot; the entry's own if it is one
	term    uint64       // of the coordinator
	records []record
	pending []pending
}

// record has the changes of one group.
type record struct {
	name       string
	drop, keep bool
	used       fragment.Micros
	token      string
	offsets    []Offset
	removed    []fragment.LogID
	generation *Generation // nil: it stays
	partial    bool        // the members that generation lacks stay
	left       []string    // except these
}

// Offset is where a group goes on in one life of a partition.
type Offset struct {
	Log       fragment.LogID
	Next      int64 // as the client has committed it: the LSN - 1
	Metadata  string
	Epoch     uint32          // the leader epoch that the client has committed, plus 1; 0: none; or epochMirrored
	Time      fragment.Micros // of the commit; 0 in a request: now
	Retention time.Duration   // that the client has asked for; 0: none
}

// Generation is the result of a rebalance. A stored one is never changed.
type Generation struct {
	Number       int32
	ProtocolType string // for example "consumer" or "connect"
	Protocol     string // the assignor
	Leader       string
	Members      []Member // of an incremental group: by ID
	Incremental  bool
}

// Member is one client in a group. Its slices are shared, and must not be changed.
type Member struct {
	ID                 string
	Instance           string // of a static member
	Client, Host       string
	Session, Rebalance time.Duration // its timeouts
	Protocols          []Protocol    // by preference
	Assignment         []byte
	Consumer           *Consumer // in an incremental group, in place of Assignment
}

// Protocol is an assignor that a member can use, and what the member tells it.
type Protocol struct {
	Name     string
	Metadata []byte
}

type encoder []byte

func (b *encoder) number(v uint64) { *b = binary.AppendUvarint(*b, v) }
func (b *encoder) count(n int)     { b.number(uint64(n)) }

func put[T string | []byte](b *encoder, texts ...T) {
	for _, s := range texts {
		b.count(len(s))
		*b = append(*b, s...)
	}
}

func (b *encoder) texts(all []string) {
	b.count(len(all))
	put(b, all...)
}

func (b *encoder) logs(all []fragment.LogID) {
	b.count(len(all))
	for _, log := range all {
		b.number(uint64(log))
	}
}

func (e entry) encode() []byte {
	b := &encoder{extendedVersion}
	b.number(uint64(e.base))
	b.number(e.term)
	for _, r := range e.records {
		var flags uint64
		incremental := r.generation != nil && r.generation.Incremental
		for i, set := range []bool{r.drop, r.keep, r.generation != nil && !incremental, incremental, r.partial} {
			if set {
				flags |= 1 << i
			}
		}
		put(b, r.name)
		b.number(flags)
		if !r.keep {
			continue
		}
		b.number(uint64(r.used))
		put(b, r.token)
		b.count(len(r.offsets))
		for _, o := range r.offsets {
			b.number(uint64(o.Log))
			b.number(uint64(o.Next))
			put(b, o.Metadata)
			b.number(uint64(o.Epoch))
			b.number(uint64(r.used - o.Time))
			b.number(uint64(o.Retention.Milliseconds()))
		}
		b.logs(r.removed)
		if r.generation != nil {
			b.generation(r.generation)
		}
		if r.partial {
			b.texts(r.left)
		}
	}
	for _, p := range e.pending {
		b.pending(p)
	}
	return *b
}

func (b *encoder) generation(g *Generation) {
	b.number(uint64(g.Number))
	put(b, g.ProtocolType, g.Protocol, g.Leader)
	b.count(len(g.Members))
	for _, m := range g.Members {
		put(b, m.ID, m.Instance, m.Client, m.Host)
		b.number(uint64(m.Session.Milliseconds()))
		b.number(uint64(m.Rebalance.Milliseconds()))
		put(b, m.Assignment)
		b.count(len(m.Protocols))
		for _, p := range m.Protocols {
			put(b, p.Name)
			put(b, p.Metadata)
		}
		if g.Incremental {
			b.consumer(m.Consumer)
		}
	}
}

func (b *encoder) consumer(c *Consumer) {
	away := int32(0)
	if c.Away {
		away = 1
	}
	for _, n := range []int32{c.Epoch, c.OldestHeartbeatEpoch, c.OldestCommitEpoch, away} {
		b.number(uint64(n))
	}
	put(b, c.Rack, c.Assignor, c.Pattern)
	b.texts(c.Topics)
	b.texts(c.Matched)
	b.logs(c.Target)
	b.logs(c.Assigned)
	b.logs(c.Revoking)
}

// decoder returns zeros after an error.
type decoder struct {
	rest []byte
	err  error
}

var errTruncated = errors.New("it ends in the middle of a record")

func (d *decoder) number() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.rest, d.err = nil, errTruncated
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) count() int {
	n := d.number()
	if n > uint64(len(d.rest)) {
		d.rest, d.err = nil, errTruncated
		return 0
	}
	return int(n)
}

func (d *decoder) span() (b []byte) {
	n := d.count()
	b, d.rest = d.rest[:n], d.rest[n:]
	return b
}

func (d *decoder) log() fragment.LogID { return fragment.LogID(d.number()) }
func (d *decoder) text() string        { return string(d.span()) }
func (d *decoder) bytes() []byte       { return bytes.Clone(d.span()) }
func (d *decoder) duration() time.Duration {
	return time.Duration(min(d.number(), math.MaxInt64/1_000_000)) * time.Millisecond
}

func list[T any](d *decoder, element func() T) (all []T) {
	for n := d.count(); n > 0 && d.err == nil; n-- {
		all = append(all, element())
	}
	return all
}

func validFlags(flags uint64, extended bool) bool {
	switch flags &^ flagDrop {
	case flagKeep, flagKeep | flagClassic:
		return true
	case flagKeep | flagIncremental, flagKeep | flagIncremental | flagPartial:
		return extended
	}
	return flags == flagDrop
}

func decodeEntry(b []byte) (e entry, _ error) {
	if len(b) == 0 || b[0] != firstVersion && b[0] != extendedVersion {
		return e, fmt.Errorf("it does not begin with the version %d or %d", firstVersion, extendedVersion)
	}
	d := &decoder{rest: b[1:]}
	extended := b[0] == extendedVersion
	e.base = fragment.LSN(d.number())
	e.term = d.number()
	for len(d.rest) > 0 {
		r := record{name: d.text()}
		flags := d.number()
		if flags == flagPending && extended && r.name == "" {
			e.pending = append(e.pending, d.pending())
			continue
		}
		r.drop = flags&flagDrop != 0
		r.keep = flags&flagKeep != 0
		r.partial = flags&flagPartial != 0
		if d.err == nil && !validFlags(flags, extended) {
			return e, fmt.Errorf("record %d has the flags %#x", len(e.records)+1, flags)
		}
		if r.keep {
			r.used = fragment.Micros(d.number())
			if extended {
				r.token = d.text()
			}
			r.offsets = list(d, func() Offset { return d.offset(r.used, extended) })
			r.removed = list(d, d.log)
		}
		incremental := flags&flagIncremental != 0
		if incremental || flags&flagClassic != 0 {
			r.generation = &Generation{int32(d.number()), d.text(), d.text(), d.text(), list(d, func() Member { return d.member(incremental) }), incremental}
		}
		if r.partial {
			r.left = list(d, d.text)
		}
		e.records = append(e.records, r)
	}
	return e, d.err
}

// offset gives one without a time that of its group's last use, which is no earlier.
func (d *decoder) offset(used fragment.Micros, extended bool) Offset {
	o := Offset{Log: d.log(), Next: int64(d.number()), Metadata: d.text(), Time: used}
	if extended {
		o.Epoch = uint32(d.number())
		o.Time = used - fragment.Micros(d.number())
		o.Retention = d.duration()
	}
	return o
}

func (d *decoder) member(incremental bool) Member {
	m := Member{ID: d.text(), Instance: d.text(), Client: d.text(), Host: d.text(), Session: d.duration(), Rebalance: d.duration(), Assignment: d.bytes()}
	m.Protocols = list(d, func() Protocol { return Protocol{d.text(), d.bytes()} })
	if incremental {
		m.Consumer = &Consumer{
			Epoch: int32(d.number()), OldestHeartbeatEpoch: int32(d.number()), OldestCommitEpoch: int32(d.number()), Away: d.number() != 0,
			Rack: d.text(), Assignor: d.text(), Pattern: d.text(), Topics: list(d, d.text), Matched: list(d, d.text),
			Target: list(d, d.log), Assigned: list(d, d.log), Revoking: list(d, d.log),
		}
	}
	return m
}
