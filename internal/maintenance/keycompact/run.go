package keycompact

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/logcall"
)

const (
	// bufferBytesMax stands for the slices and batches that a run holds.
	bufferBytesMax = 16 << 20
	// storeTimeout bounds a wait for a chain. On a full disk that has no end, and the pass that would
	// make room waits for this one.
	storeTimeout = 30 * time.Second
	// marksMax bounds the marks of a base. Beyond it, neighbours share the later time.
	marksMax = 1024
)

var errChanged = errors.New("the log was changed during its cleaning")

// run cleans the log towards end, and updates v.log. It goes only as far as the memory allows for
// one bit per entry, or else far enough to pay for copying the base.
func (v *visit) run(ctx context.Context, end fragment.LSN) (err error) {
	v.loadLosses()
	v.old = &base.Directory{}
	if v.log.Base != nil {
		if v.old, err = v.readDirectory(ctx); err != nil {
			return err
		}
	}
	if v.start, err = v.entriesStart(ctx, end); err != nil {
		return err
	}
	kept := max(v.base().Entries, v.old.Entries())
	if most := v.start + fragment.LSN(max(2*uint64(v.cfg.MemoryBytes), kept)); most < end {
		last, err := v.entriesEnd(ctx, most)
		if err != nil {
			return err
		}
		if last > v.log.First {
			end = last
		}
	}
	entries := kept + uint64(end-v.start)
	slots := min(2*entries+slotsMin, max(uint64(v.cfg.MemoryBytes)*3/4/slotBytes, slotsMin))
	bufferBytes := min(8*(v.baseBytes+v.dirty.bytes), bufferBytesMax)
	bitmapBytes := entries / 8
	memory := min(int64(slots*slotBytes+bitmapBytes+bufferBytes), v.cfg.MemoryBytes)
	if err := v.memory.Acquire(ctx, memory); err != nil {
		return err
	}
	defer v.memory.Release(memory)

	var scanned uint64
	replaced, err := findReplaced(ctx, entries, slots, v.cfg.Scratch, func(f func(uint64, []byte) error) error {
		scanned = 0
		return v.scan(ctx, end, nil, func(e *entry) error {
			scanned++
			if key, ok := e.Key(); ok {
				return f(e.n, key)
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	space, err := v.claimSpace(ctx, end, replaced)
	if err != nil {
		return err
	}
	defer space.release()
	// On a full disk, the shared chain is held up by the appends that wait.
	config := fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault, Key: v.log.Config.Key, Dedicated: v.pass.OnReserve}
	config.Attributes = v.baseAttributes()
	passesLoss := len(v.losses.passed) > 0
	created, err := v.cfg.Meta.Propose(ctx, fsm.NewCreateInternalLog(fsm.BaseName(v.id, uint64(rand.Uint32())), config, v.now))
	if err != nil {
		return fmt.Errorf("create a base: %w", err)
	}
	if err := v.replace(ctx, created.Log.ID, end, replaced, space); err != nil {
		gone, failed := v.discard(ctx, created.Log.ID)
		if gone { // that explains any error
			return errChanged
		}
		return errors.Join(err, failed)
	}
	if passesLoss && len(v.losses.accepted)+len(v.losses.ofBase) > 0 {
		v.cfg.Logger.Warn("cleaned past lost entries: a key whose last entry is lost has an earlier value, or none", "log", v.log.Name, "lsns", v.losses.passed)
		entries = scanned
	}
	if v.log.Import != nil { // the LSNs that it skipped were never entries of this log
		entries = scanned
	}
	v.stats.Logs = 1
	v.stats.Removed += entries - v.base().Entries
	v.cfg.Logger.Debug("cleaned", "log", v.log.Name, "to", end, "entries_before", entries, "entries", v.base().Entries)
	// Without a writer, the base takes no part in balancing and handovers.
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return v.cfg.Logs.Release(ctx, created.Log.ID)
}

// encode passes the pieces of a base to store. It has the entries before end that stay.
func (v *visit) encode(ctx context.Context, id fragment.LogID, end fragment.LSN, replaced bitmap, store func(piece []byte) error) (fragment.Base, *tombstones, error) {
	t := &tombstones{expired: v.expired, dropped: v.base().Dropped}
	if old := v.log.Base; old != nil {
		t.old = append(v.old.Marks, base.Mark{To: old.To, Time: old.Time})
		t.droppedBy = v.old.DroppedBy(old)
	}
	w := base.NewWriter(id, v.log.Start(), store)
	passed := len(v.losses.passed)
	var last fragment.LSN
	err := v.scan(ctx, end, replaced, func(e *entry) error {
		if e.Tombstone() && !t.keep(e.lsn, e.time, e.lsn == end-1) {
			return nil
		}
		last = e.lsn
		return w.Add(e.batch, e.lsn, e.time, e.Entry)
	})
	lostMeanwhile := len(v.losses.passed) > passed || passed > 0 && last != end-1
	if err == nil && lostMeanwhile {
		err = errChanged
	}
	if err != nil {
		return fragment.Base{}, nil, err
	}
	b, err := w.Finish(t.allMarks())
	return b, t, err
}

// replace fills a new base with the entries before end that stay, and sets it.
func (v *visit) replace(ctx context.Context, id fragment.LogID, end fragment.LSN, replaced bitmap, space *claim) error {
	out, err := v.openOutput(ctx, id, space)
	if err != nil {
		return fmt.Errorf("open the new base: %w", err)
	}
	b, t, err := v.encode(ctx, id, end, replaced, func(piece []byte) error { return out.add(ctx, piece) })
	if err == nil {
		err = out.flush(ctx)
	}
	if err != nil {
		return err
	}
	missing, _, err := base.OnNode(b, v.cfg.Logs.Read).Check(ctx, v.id)
	if err != nil {
		return fmt.Errorf("read the new base back: %w", err)
	}
	if len(missing) > 0 {
		return fmt.Errorf("read the new base back: %v", missing[0]) // not wrapped: the log has lost nothing
	}
	b.Key = v.log.Config.Key
	b.Dropped = t.dropped
	// Readers can get replaced values until now, so the age of the new tombstones counts from now.
	b.Time = fragment.Micros(time.Now().UnixMicro())
	if t.any {
		b.Tombstones = cmp.Or(t.oldest, b.Time)
	}
	set, err := v.cfg.Meta.Propose(ctx, fsm.NewSetBase(v.log, b))
	if err != nil {
		return fmt.Errorf("set the new base: %w", err)
	}
	v.log = set.Log
	return nil
}

// tombstones decides about a run's tombstones, in the order of their LSNs.
type tombstones struct {
	expired func(fragment.Micros) bool
	old     []base.Mark // they cover the old base

	marks  []base.Mark
	any    bool // a tombstone stays that a later run may drop
	oldest fragment.Micros

	dropped   fragment.LSN
	droppedBy fragment.Micros // that tombstone was not appended later
}

// allMarks returns the marks of the new base. The first tells the time of the last dropped tombstone.
func (t *tombstones) allMarks() []base.Mark {
	first := base.Mark{To: t.dropped + 1, Time: t.droppedBy}
	if t.dropped == 0 || len(t.marks) > 0 && t.marks[0].To <= first.To {
		return t.marks
	}
	return append([]base.Mark{first}, t.marks...)
}

// keep reports whether a tombstone stays. The base's last entry always does, so that every reader
// gets an entry at the end of a log.
func (t *tombstones) keep(lsn fragment.LSN, appended fragment.Micros, last bool) bool {
	for len(t.old) > 0 && t.old[0].To <= lsn {
		t.old = t.old[1:]
	}
	if len(t.old) > 0 {
		m := t.old[0]
		if t.expired(m.Time) && !last {
			t.dropped = max(t.dropped, lsn)
			if t.dropped == lsn {
				t.droppedBy = appended
			}
			return false
		}
		if n := len(t.marks); n == 0 || t.marks[n-1] != m {
			t.addMark(m)
		}
		t.oldest = t.marks[0].Time
	}
	t.any = t.any || !last
	return true
}

func (t *tombstones) addMark(m base.Mark) {
	if len(t.marks) == marksMax {
		// Mark i goes where that makes the shortest span of time.
		span := func(i int) fragment.Micros { return t.marks[i+1].Time - t.marks[i-1].Time }
		best := 1
		for i := 2; i < marksMax-1; i++ {
			if span(i) < span(best) {
				best = i
			}
		}
		t.marks = slices.Delete(t.marks, best, best+1)
	}
	t.marks = append(t.marks, m)
}

// entry is an entry of a run's input.
type entry struct {
	fragment.Entry
	n     uint64 // its number in the input, from 0
	lsn   fragment.LSN
	time  fragment.Micros
	batch fragment.Batch
}

func (v *visit) request(from, to fragment.LSN) api.ReadRequest {
	return api.ReadRequest{Log: v.id, From: api.FromLSN, Value: uint64(from), To: to}
}

func (v *visit) read(ctx context.Context, from, to fragment.LSN) (api.Stream, error) {
	return v.cfg.Logs.Read(ctx, v.request(from, to))
}

// scan calls f with the log's entries before end, except those in skip. A loss ends it, unless
// that is accepted.
func (v *visit) scan(ctx context.Context, end fragment.LSN, skip bitmap, f func(*entry) error) error {
	for from := v.log.Start(); from < end; {
		err := v.scanFrom(ctx, from, end, skip, f)
		trimmed, ok := errors.AsType[*api.TrimmedError](err)
		if !ok {
			return err
		}
		from = trimmed.First // the metadata will trim the new base as far
	}
	return errChanged
}

// numbering gives the entries of a run's input numbers that no trim changes.
type numbering struct {
	log    *fsm.Log
	start  fragment.LSN // see visit.start
	blocks []base.Block // of the old base, that are still to come
	before uint64       // the entries before them
}

// first returns the number of a chunk's first entry. Chunks must ascend.
func (x *numbering) first(c api.Chunk) (uint64, error) {
	var last base.Block
	for ; len(x.blocks) > 0 && x.blocks[0].To <= c.To; x.blocks = x.blocks[1:] {
		last = x.blocks[0]
		x.before += uint64(last.Entries)
	}
	switch {
	case c.From >= x.log.First:
		return x.before + uint64(c.From-x.start), nil // it may wrap, and does so again at the first entry
	case last.To != c.To || uint64(last.Entries) < c.Count():
		return 0, errChanged
	}
	return x.before - c.Count(), nil
}

func (v *visit) scanFrom(ctx context.Context, from, end fragment.LSN, skip bitmap, f func(*entry) error) error {
	numbers := numbering{log: v.log, start: v.start, blocks: v.old.Blocks}
	request := v.request(from, end)
	request.Memory = &api.ReadMemory{BorrowChunks: true}
	stream, err := v.cfg.Logs.Read(ctx, request)
	if err != nil {
		return err
	}
	defer stream.Close()
	var e entry
	for stream.Position() < end {
		chunk, err := stream.Next(ctx)
		if failed := cmp.Or(v.unchanged(), v.passLoss(ctx, err)); failed != nil {
			return fmt.Errorf("read the log: %w", failed)
		}
		if err != nil {
			continue
		}
		if e.n, err = numbers.first(chunk); err != nil {
			return err
		}
		// In the uncleaned part, the LSNs that a read of committed entries skips have numbers too.
		uncleaned := chunk.From >= v.log.First
		first := e.n
		for _, e.batch = range chunk.Batches {
			v.stats.ReadBytes += uint64(e.batch.Len())
			// The base gets checksums of its own, which must not vouch for damaged memory.
			if err := cmp.Or(v.pace(ctx, e.batch.Len()), e.batch.Verify(v.id)); err != nil {
				return err
			}
			n := uint64(e.batch.Count())
			if uncleaned {
				n = uint64(e.batch.To() - e.batch.From())
			}
			withinChunk := e.batch.From() >= chunk.From && e.batch.To() <= chunk.To
			numbered := !uncleaned || chunk.From >= v.start
			if withinChunk && numbered && skip.hasAll(e.n, n) {
				e.n += n
				continue
			}
			var failed error
			err := base.Walk(ctx, e.batch, func(lsn fragment.LSN, t fragment.Micros, x fragment.Entry) bool {
				if lsn < chunk.From || lsn >= chunk.To {
					return true
				}
				if uncleaned {
					e.n = first + uint64(lsn-chunk.From)
				}
				if !skip.has(e.n) {
					e.Entry = x
					e.lsn = lsn
					e.time = t
					failed = f(&e)
				}
				e.n++
				return failed == nil
			})
			if err = cmp.Or(failed, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// unchanged returns an error if the run is in vain. With another base, entries have other numbers.
func (v *visit) unchanged() (err error) {
	v.cfg.Meta.View(func(m *fsm.State) {
		l, ok := m.Log(v.id)
		switch {
		case !ok, l.ConfigVersion != v.log.ConfigVersion:
			err = errChanged
		case l.Base != nil && l.Base.Log != v.log.Base.ID(): // another run has set its base
			err = errChanged
		case m.Collection().Paused:
			err = api.ErrGCPaused
		}
	})
	return err
}

// pace charges bytes to the rate limit, and lets appends have the processor.
func (c *Cleaner) pace(ctx context.Context, bytes int) error {
	runtime.Gosched()
	return c.limiter.WaitN(ctx, min(bytes, fragment.ObjectBytesMax))
}

// output appends pieces to a base. One batch is in flight at a time, because other logs' appends
// wait for the fragments that it makes larger.
type output struct {
	v       *visit
	space   *claim
	request logcall.Request
	meta    fragment.BatchMeta
	bytes   int
}

func (v *visit) openOutput(ctx context.Context, id fragment.LogID, space *claim) (*output, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if err := v.cfg.Logs.Take(ctx, id); err != nil {
		v.cfg.Logger.Debug("another node writes the new base", "log", v.log.Name, "err", err)
	}
	o, err := v.cfg.Router.OpenProducer(ctx, api.OpenRequest{Log: id})
	return &output{v: v, space: space, request: logcall.Request{Log: id, IfTail: 1}, meta: fragment.BatchMeta{Producer: o.ID, ProducerEpoch: o.Epoch}}, err
}

func (o *output) add(ctx context.Context, piece []byte) error {
	if o.bytes >= fragment.BatchBytesTarget || len(o.request.Entries) == fragment.BatchEntriesMax {
		if err := o.flush(ctx); err != nil {
			return err
		}
	}
	o.request.Entries = append(o.request.Entries, fragment.Entry{Data: piece})
	o.bytes += len(piece)
	return nil
}

func (o *output) flush(ctx context.Context) error {
	if err := o.v.pace(ctx, o.bytes); err != nil {
		return err
	}
	if err := o.space.take(int64(o.bytes)); err != nil {
		return err
	}
	o.meta.FirstSeq, o.meta.LowestSeq = uint64(o.request.IfTail), uint64(o.request.IfTail)
	ack, err := logcall.Send(ctx, o.v.cfg.Router, o.request, o.meta, fragment.Limits{})
	if err != nil {
		return fmt.Errorf("write the new base: %w", err)
	}
	o.v.stats.WrittenBytes += uint64(o.bytes)
	o.request.Entries = nil
	o.request.IfTail = ack.To
	o.bytes = 0
	return nil
}
