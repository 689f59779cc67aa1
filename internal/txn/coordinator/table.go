package coordinator

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cursors/positions"
	"github.com/wpd-io/wpd/internal/shardlog"
	"github.com/wpd-io/wpd/internal/txn"
	"github.com/wpd-io/wpd/wal/api"
)

// entryVersion begins each entry of a shard; docs/format.md, "Transactional ids".
const entryVersion = 1

// cause is what has ended a transaction. The numbers are stored.
type cause uint8

const (
	byClient cause = iota + 1
	byTimeout
	byOperator
	byProducer
	byRecovery
)

var causeNames = map[cause]string{byClient: "client", byTimeout: "timeout", byOperator: "operator", byProducer: "new producer", byRecovery: "recovery"}

// row is what is stored of a transactional id. It is not changed once a table has it.
type row struct {
	id, token string
	producer  txn.Producer // zero: the id is removed, or not stored yet
	previous  txn.Producer // may ask for producer, because no other client has replaced it
	serial    uint64       // of the open or next transaction
	timeout   time.Duration
	updated   fragment.Micros
	// restored says that later entries may be lost, so clients may have epochs that the row does not know.
	restored     bool
	atomic       bool // the id is for atomic appends
	announced    bool // a producer has begun the transaction with Add
	last         decision
	participants []fragment.LogID // sorted; they include those of last until all have it

	// The last atomic append that was committed.
	sequence, digest uint64
	acks             []api.Ack
}

// decision is the outcome of a row's last transaction.
type decision struct {
	of     txn.Producer
	serial uint64
	commit bool
	cause  cause
	next   txn.Producer // the answer to a repeated End; zero: that is fenced
}

func (d decision) public() txn.Decision {
	return txn.Decision{Producer: d.of.ID, Serial: d.serial, Commit: d.commit}
}

// size is about the memory of an idle id, and more than its stored form.
func (r *row) size() int {
	if r.producer.ID == 0 {
		return 0
	}
	each := 10
	if r.atomic { // so that a commit needs no more room
		each = 50
	}
	return rowBytes + len(r.id) + len(r.token) + each*max(len(r.participants), len(r.acks))
}

// codec encodes or decodes, so that the fields are listed once.
type codec struct {
	b        []byte
	decoding bool
	err      error
}

func (c *codec) fail() { c.b, c.err = nil, errors.New("it ends in the middle of a row") }

func number[T ~int | ~int16 | ~int32 | ~int64 | ~uint8 | ~uint32 | ~uint64](c *codec, fields ...*T) {
	for _, v := range fields {
		if !c.decoding {
			c.b = binary.AppendUvarint(c.b, uint64(*v))
		} else if x, n := binary.Uvarint(c.b); n > 0 {
			*v, c.b = T(x), c.b[n:]
		} else {
			c.fail()
		}
	}
}

func (c *codec) count(n int) int {
	if number(c, &n); c.decoding && uint(n) > uint(len(c.b)) {
		c.fail()
		return 0
	}
	return n
}

func (c *codec) text(s *string) {
	if n := c.count(len(*s)); c.decoding {
		*s, c.b = string(c.b[:n]), c.b[n:]
	} else {
		c.b = append(c.b, *s...)
	}
}

func (c *codec) flags(all ...*bool) {
	var bits uint64
	for i, set := range all {
		if *set {
			bits |= 1 << i
		}
	}
	if number(c, &bits); c.decoding {
		for i, set := range all {
			*set = bits>>i&1 == 1
		}
	}
}

func list[T any](c *codec, all *[]T, each func(*T)) {
	if n := c.count(len(*all)); c.decoding && n > 0 {
		*all = make([]T, n)
	}
	for i := range *all {
		each(&(*all)[i])
	}
}

func (c *codec) row(r *row) {
	c.text(&r.id)
	if number(c, &r.producer.ID); r.producer.ID == 0 {
		return
	}
	number(c, &r.previous.ID, &r.last.of.ID, &r.last.next.ID)
	number(c, &r.producer.Epoch, &r.previous.Epoch, &r.last.of.Epoch, &r.last.next.Epoch)
	number(c, &r.serial, &r.last.serial, &r.sequence, &r.digest)
	c.flags(&r.last.commit, &r.restored, &r.atomic, &r.announced)
	number(c, &r.last.cause)
	number(c, &r.timeout)
	number(c, &r.updated)
	c.text(&r.token)
	list(c, &r.participants, func(log *fragment.LogID) { number(c, log) })
	list(c, &r.acks, func(a *api.Ack) {
		number(c, &a.From, &a.To)
		number(c, &a.Time)
		number(c, &a.Durability)
	})
}

// table is the rows of a shard. It implements shardlog.Table.
type table struct {
	shardlog.Progress
	term fragment.Attachment // under which the coordinator writes the log
	rows map[string]*row

	// Of the round.
	changes []*row
	undo    []func()
}

func newTable() *table { return &table{rows: map[string]*row{}} }

func (t *table) put(r *row) {
	if t.rows[r.id] = r; r.producer.ID == 0 {
		delete(t.rows, r.id)
	}
}

func (t *table) set(r *row) {
	old := cmp.Or(t.rows[r.id], &row{id: r.id})
	t.put(r)
	t.changes, t.undo = append(t.changes, r), append(t.undo, func() { t.put(old) })
}

func (t *table) setTerm(term fragment.Attachment) {
	old := t.term
	t.term, t.undo = term, append(t.undo, func() { t.term = old })
}

func (t *table) Changes() int { return len(t.undo) }

func (t *table) Settle(stored bool) {
	for i := len(t.undo) - 1; i >= 0 && !stored; i-- {
		t.undo[i]()
	}
	t.changes, t.undo = nil, nil
}

func (t *table) Pending() ([]byte, fragment.LSN) {
	c, base, rows := &codec{b: []byte{entryVersion}}, t.Base(), t.changes
	if t.SnapshotDue() || len(rows) > len(t.rows) {
		base, rows = t.Tail(), slices.Collect(maps.Values(t.rows))
	}
	number(c, &base)
	number(c, &t.term)
	for _, r := range rows {
		c.row(r)
	}
	return c.b, base
}

func (t *table) Replay(lsn fragment.LSN, entry []byte) (base fragment.LSN, _ error) {
	if len(entry) == 0 || entry[0] != entryVersion {
		return 0, fmt.Errorf("it does not begin with the version %d", entryVersion)
	}
	c := &codec{b: entry[1:], decoding: true}
	number(c, &base)
	if number(c, &t.term); base == lsn {
		clear(t.rows)
	}
	for len(c.b) > 0 {
		r := new(row)
		c.row(r)
		t.put(r)
	}
	return base, c.err
}

// Drop keeps deleted participants. They count as having every decision, and leave a row when it is idle.
func (t *table) Drop(func(fragment.LogID) bool) {}

func (t *table) Lost(uint64) {
	t.term = 0
	t.markRestored(t.put)
}

func (t *table) SetBack(shardlog.Limit) error {
	t.setTerm(0)
	t.markRestored(t.set)
	return nil
}

func (t *table) markRestored(put func(*row)) {
	for _, r := range t.rows {
		next := *r
		next.restored = true
		put(&next)
	}
}

// Stored returns the ids that the nodes will load after a recovery, for its report.
func Stored(ctx context.Context, logs positions.Offline) (all []positions.TransactionalID, _ error) {
	err := shardlog.Stored(ctx, logs, noun, newTable, func(t *table) {
		for id, r := range t.rows {
			all = append(all, positions.TransactionalID{Name: id, Producer: r.producer.ID, Last: r.last.public()})
		}
	})
	return all, err
}
