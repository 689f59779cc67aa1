package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/testcluster"
)

const (
	database     = "database"      // the primary's log
	primaryPause = 8 * time.Second // at most, between two of its steps

	snapshotSaves    = "snapshots saved" // keys of Result.Space
	snapshotRestores = "restores from a snapshot"
)

// primary is a database inside each instance. It restores its state, appends as an exclusive writer,
// and saves snapshots that trim the log. The state is a checksum of all entries so far.
type primary struct {
	w *world

	mu     sync.Mutex         // guards what follows
	states map[wpd.LSN]uint32 // that any instance has had, by the next LSN
	acked  wpd.LSN            // the highest of those
}

type databaseState struct {
	next wpd.LSN
	sum  uint32
}

func newPrimary(w *world) *primary { return &primary{w: w, states: make(map[wpd.LSN]uint32), acked: 1} }

// apply advances a state. All instances must have the same state at an LSN.
func (p *primary) apply(s *databaseState, lsn wpd.LSN, data []byte) error {
	if lsn != s.next {
		return fmt.Errorf("LSN %d comes where %d should", lsn, s.next)
	}
	s.next++
	s.sum = crc32.Update(s.sum, crc32.IEEETable, data)
	return p.reached(*s)
}

func (p *primary) reached(s databaseState) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if sum, known := p.states[s.next]; known && sum != s.sum {
		return fmt.Errorf("the state before LSN %d is %08x, and was %08x", s.next, s.sum, sum)
	}
	p.states[s.next] = s.sum
	p.acked = max(p.acked, s.next)
	return nil
}

// lead works as the primary, until its writer is fenced or its instance ends.
func (p *primary) lead(ctx context.Context, client *wpd.Client, rnd *rand.Rand) error {
	for {
		err := p.leadOnce(ctx, client, rnd)
		if errs.Has[*wpd.FencedError](err) {
			return nil
		}
		if !excused(err) || !sleepUpTo(ctx, rnd, primaryPause) {
			return err
		}
	}
}

func (p *primary) leadOnce(ctx context.Context, client *wpd.Client, rnd *rand.Rand) error {
	log, err := testcluster.OpenLog(ctx, client, database)
	if err != nil {
		return err
	}
	out, err := log.Writer(ctx, wpd.Exclusive())
	if err != nil {
		return err
	}
	defer p.w.closing.Go(func() { _ = out.Close() }) // each append has told its outcome
	s, err := p.load(ctx, log)
	for err == nil {
		data := fmt.Appendf(nil, "%x", rnd.Uint64())
		var lsn wpd.LSN
		if lsn, err = out.Append(ctx, data); err == nil {
			err = p.apply(&s, lsn, data)
		}
		if err == nil && rnd.IntN(5) == 0 {
			err = p.save(ctx, out, s, 1+rnd.IntN(2))
		}
		if err == nil && !sleepUpTo(ctx, rnd, primaryPause) {
			return nil
		}
	}
	return err
}

func (p *primary) save(ctx context.Context, out *wpd.Writer, s databaseState, keep int) error {
	data := bytes.NewReader(fmt.Appendln(nil, s.sum))
	_, err := out.SaveSnapshot(ctx, wpd.Before(s.next), data, wpd.SnapshotOptions{Trim: true, Keep: keep})
	if err == nil {
		p.w.did(snapshotSaves, 1)
	}
	return err
}

// load restores the state. It must include every entry that any instance has applied before.
func (p *primary) load(ctx context.Context, log *wpd.Log) (databaseState, error) {
	p.mu.Lock()
	acked := p.acked
	p.mu.Unlock()
	s := databaseState{next: 1}
	restore := wpd.Restore(func(snapshot *wpd.Snapshot) error {
		data, err := io.ReadAll(snapshot)
		if err != nil {
			return err
		}
		s.next = snapshot.Info().Next
		if _, err := fmt.Sscan(string(data), &s.sum); err != nil {
			return fmt.Errorf("the snapshot is %q: %w", data, err)
		}
		p.w.did(snapshotRestores, 1)
		return p.reached(s)
	})
	for e, err := range log.Read(ctx, wpd.Earliest, restore, wpd.Linearizable()) {
		if err == nil {
			err = p.apply(&s, e.LSN, e.Data)
		}
		if err != nil {
			return s, err
		}
	}
	if s.next < acked {
		return s, fmt.Errorf("a restore ends before LSN %d, although the log had reached %d", s.next, acked)
	}
	return s, nil
}

func (p *primary) restore(ctx context.Context, client *wpd.Client) error {
	log, err := client.Log(ctx, database)
	if err == nil {
		_, err = p.load(ctx, log)
	}
	return err
}

// restoreAtRandom restores the state through random instances, until ctx ends.
func (p *primary) restoreAtRandom(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, 2*readerPause) {
		n := p.w.pickReader(rnd)
		up := n.Node()
		if up == nil {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, readerSpan)
		err := p.restore(limited, up.Client())
		cancel()
		notYet := errors.Is(err, wpd.ErrNotFound) && !errors.Is(err, wpd.ErrDeleted)
		if err != nil && !excusedEmbedded(err) && !notYet {
			p.w.Errorf("restore log %s through %s: %v", database, n.Name, err)
		}
	}
}
