package subscriptions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/logcall"
)

// A dead letter is appended once, under a named producer of the subscription. The batch and its sequence number are
// stored before the append. Opening the producer fences an append that is on its way, and tells whether the batch is in the log.

const (
	lettersMax     = 256
	letterBytesMax = 512 << 10 // of a batch with more than one

	headerPrefix       = "wpd.dead."
	headerSubscription = "wpd.dead.subscription"
	headerLog          = "wpd.dead.log"
	headerLSN          = "wpd.dead.lsn"
	headerAttempts     = "wpd.dead.attempts"
	headerError        = "wpd.dead.error"
	headerOmitted      = "wpd.dead.omitted" // why the letter lacks the entry's data and headers
)

var letterPause = retry.Backoff{Min: 100 * time.Millisecond, Max: 10 * time.Second}

func (h *header) producerName() string { return fmt.Sprintf("wpd.subscription.%d", h.id) }

// deadEntry is an entry that has had its last attempt.
type deadEntry struct {
	letter
	unit    *unit
	failure failure
	entry   *api.Match // nil: it is not cached
}

func (s *subscription) hasLetters() bool { return s.dead.len > 0 || len(s.letters.letters) > 0 }

func (s *subscription) startLetters() {
	if s.sendingLetters || !s.hasLetters() {
		return
	}
	s.sendingLetters = true
	s.c.shards.Go(func() {
		for failures, more := 0, true; more; {
			err := s.sendLetters(s.ctx)
			ran := s.locked(func() {
				s.lettersErr = err
				more = s.hasLetters()
				s.sendingLetters = more
			})
			if err == nil {
				failures = 0
			} else if failures++; retry.Sleep(s.ctx, letterPause.Jittered(failures)) != nil {
				return
			}
			more = more && ran
		}
	})
}

// sendLetters appends one batch.
func (s *subscription) sendLetters(ctx context.Context) error {
	var h header
	if !s.locked(func() { h = s.header }) {
		return api.ErrClosed
	}
	logs := s.c.cfg.Logs
	target, err := logs.Lookup(ctx, h.config.DeadLetters)
	if err != nil {
		return err
	}
	producer, err := logs.OpenProducer(ctx, api.OpenRequest{Log: target.ID, Name: h.producerName()})
	if err != nil {
		return err
	}
	var dead []deadEntry
	s.locked(func() {
		s.endLetters(h.letters.log == target.ID && producer.Last >= h.letters.sequence)
		dead = s.deadEntries()
	})
	limits := fragment.Limits{EntryBytesMax: int(producer.EntryBytesMax)}
	batch, entries := s.writeLetters(ctx, dead, target.ID, limits)
	if len(entries) == 0 {
		return nil
	}
	batch.sequence = producer.Last + 1
	var stored *round
	s.locked(func() {
		if s.config != h.config { // the entries may no longer be dead
			return
		}
		s.letters = batch
		s.touch()
		stored = s.c.store()
	})
	if stored == nil {
		return nil
	}
	if err := s.c.await(ctx, stored); err != nil {
		return err
	}
	meta := fragment.BatchMeta{
		Producer: producer.ID, ProducerEpoch: producer.Epoch, Generation: producer.Generation, FirstSeq: batch.sequence, LowestSeq: batch.sequence,
	}
	if _, err := logcall.Send(ctx, logs, logcall.Request{Log: target.ID, Entries: entries, Codec: producer.Codec}, meta, limits); err != nil {
		return err
	}
	s.locked(func() {
		s.endLetters(true)
		stored = s.c.last
	})
	return s.c.await(ctx, stored)
}

// endLetters forgets the batch that was on its way.
func (s *subscription) endLetters(appended bool) {
	letters := s.letters.letters
	if len(letters) == 0 {
		return
	}
	s.letters = letterBatch{}
	s.touch()
	s.c.store()
	if !appended {
		return
	}
	s.deadLettered += uint64(len(letters))
	s.c.counts.deadLettered.Add(float64(len(letters)))
	for _, l := range letters {
		if u := s.units[l.unit]; u != nil && s.completeDurably(u, l.lsn+1) {
			s.schedule(u)
		}
	}
}

func (s *subscription) deadEntries() (dead []deadEntry) {
	for u := s.dead.first; u != nil && len(dead) < lettersMax; u = u.next {
		d := deadEntry{letter: letter{u.id, u.head()}, unit: u, failure: u.failure}
		if len(u.cached) > 0 {
			d.entry = &u.cached[0]
		}
		dead = append(dead, d)
	}
	return dead
}

// writeLetters returns the letters for as many of the entries as fit into a batch.
func (s *subscription) writeLetters(ctx context.Context, dead []deadEntry, to fragment.LogID, limits fragment.Limits) (letterBatch, []fragment.Entry) {
	batch := letterBatch{log: to}
	var entries []fragment.Entry
	bytes := 0
	for _, d := range dead {
		if d.entry == nil {
			if d.entry = s.readDead(ctx, d); d.entry == nil {
				continue
			}
		}
		e, ok := s.letterOf(d, to, limits)
		if !ok {
			continue
		}
		bytes += sizeOf(&api.Match{Entry: e})
		if len(entries) > 0 && bytes > min(letterBytesMax, limits.BatchBytesMax()/2) {
			break
		}
		batch.letters = append(batch.letters, d.letter)
		entries = append(entries, e)
	}
	return batch, entries
}

// readDead returns nil, and takes the unit out of the queue, if the entry cannot be read.
func (s *subscription) readDead(ctx context.Context, d deadEntry) *api.Match {
	log := d.letter.unit.log
	result := s.c.readAgain(ctx, log, d.lsn, d.lsn+1)
	if len(result.entries) > 0 {
		return &result.entries[0]
	}
	s.locked(func() {
		u := d.unit
		switch g, isGap := gapOf(log, d.lsn, result.err); {
		case u.queue != &s.dead || u.head() != d.lsn:
		case errors.Is(result.err, api.ErrDeleted):
			s.dropLog(log)
		case isGap:
			s.stall(u, g.text, g.to)
		case result.err != nil:
			s.stall(u, u.failure.text, 0)
		default: // compaction by key has removed it
			s.complete(u, d.lsn+1)
			s.schedule(u)
		}
	})
	return nil
}

// letterOf returns the entry with its origin and error. It leaves out what the log for dead letters must not or cannot
// take. ok is false if a log is deleted.
func (s *subscription) letterOf(d deadEntry, to fragment.LogID, limits fragment.Limits) (_ fragment.Entry, ok bool) {
	source, target := s.c.logOf(d.letter.unit.log), s.c.logOf(to)
	if source == nil || target == nil {
		return fragment.Entry{}, false
	}
	origin := []fragment.Header{
		{Key: headerSubscription, Value: []byte(s.name)},
		{Key: headerLog, Value: []byte(source.Name)},
		{Key: headerLSN, Value: strconv.AppendUint(nil, uint64(d.lsn), 10)},
		{Key: headerAttempts, Value: strconv.AppendUint(nil, uint64(d.failure.attempts), 10)},
		{Key: headerError, Value: []byte(d.failure.text)},
	}
	// The list of a Kafka record's nulls must stay last, and numbers the headers before it.
	own := d.entry.Headers
	at := len(own)
	if at > 0 && own[at-1].Key == fragment.TombstoneHeader().Key {
		at--
	}
	kept := at
	for kept > 0 && strings.HasPrefix(own[kept-1].Key, headerPrefix) { // it was a dead letter already
		kept--
	}
	whole := fragment.Entry{Headers: slices.Concat(own[:kept], origin, own[at:]), Data: d.entry.Data}
	_, isLarge := largevalue.Of(own)
	var omitted string
	switch {
	case isEncrypted(source) && !isEncrypted(target):
		omitted = "the entry is encrypted, and this log is not"
	case isLarge:
		omitted = "the entry is a large value"
	case !fits(whole, limits):
		omitted = "the entry is too large for this log"
	default:
		return whole, true
	}
	return fragment.Entry{Headers: append(origin, fragment.Header{Key: headerOmitted, Value: []byte(omitted)})}, true
}

func fits(e fragment.Entry, limits fragment.Limits) bool {
	_, over, err := logcall.Encode([]fragment.Entry{e}, fragment.BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: 1, LowestSeq: 1}, limits)
	return err == nil && over.Refusal == nil
}
