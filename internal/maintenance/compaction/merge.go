package compaction

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// mergePacks runs the merges that are due among the cuts that the pass has seen. A merge frees no space, so it waits
// while the bucket is short of it.
func (p *pass) mergePacks(ctx context.Context) error {
	for !p.limited {
		chain, _, ok := p.look(p.epoch)
		if !ok {
			p.stopped = true
			return nil
		}
		m, due := planMerge(p.outlinesOf(chain), p.eager || chain.State == fsm.ChainSealed)
		if !due {
			return nil
		}
		if !p.allows(m.bytes) {
			p.returnAt(time.Now()) // the next pass may be allowed more
			return nil
		}
		whole, err := p.runMerge(ctx, chain, m)
		if errors.Is(err, errStopped) {
			p.stopped = true
			return nil
		}
		if !whole || err != nil {
			return err
		}
	}
	return nil
}

func (p *pass) outlinesOf(chain *fsm.Chain) (cuts []outline) {
	for _, cut := range chain.Compactable() {
		if o, known := p.outlines[cut.Index.Key]; known {
			cuts = append(cuts, o)
		}
	}
	return cuts
}

func (c *Compactor) allows(bytes uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return bytes <= c.mergeBytes && int64(bytes) <= c.budget
}

// runMerge reports whether it has merged all sorted runs of m. A pack is either copied whole or stays whole, so a job
// that meets a damaged one begins again without that sorted run.
func (p *pass) runMerge(ctx context.Context, chain *fsm.Chain, m merge) (whole bool, _ error) {
	planned := len(m.jobs)
	merges := p.stats.Merges
	for {
		r, err := p.gatherMerge(ctx, chain, m)
		if errs.Damaged(err) {
			return false, p.skip(ctx, chain, err)
		}
		if err != nil {
			return false, err
		}
		_, err = p.compact(ctx, r)
		damaged, ok := errors.AsType[*damagedPackError](err)
		if !ok {
			return p.stats.Merges > merges && len(m.jobs) == planned, err
		}
		if err := p.overtaken(ctx, chain); err != nil {
			return false, err
		}
		if !p.lossAccepted(damaged.pack) {
			p.reportDamage(1, damaged.err)
		}
		delete(m.jobs, damaged.pack.Job)
		if len(m.jobs) == 1 { // nothing is left to merge it with
			clear(m.jobs)
		}
	}
}

// gatherMerge loads the cuts of a merge. Errors: those of readIndex.
func (p *pass) gatherMerge(ctx context.Context, chain *fsm.Chain, m merge) (r *run, _ error) {
	id := p.chainID(chain)
	cuts := chain.Compactable()
	for i, cut := range cuts {
		if cut.From < m.from || cut.To > m.to {
			continue
		}
		o, err := p.open(ctx, id, cuts[:i+1])
		if err != nil {
			return nil, err
		}
		if r == nil {
			r = newRun(id.Cluster, chain, cut)
			r.merged = m.jobs
		}
		r.take(cut, o.index, o.needs)
		p.opened = openedCut{} // its rows now belong to the run
	}
	return r, nil
}

// errStopped ends a merge, which can take half a minute, when collection is paused or the chain is retired.
var errStopped = errors.New("the merge was stopped")

// damagedPackError ends a merge. It does not wrap the damage, because the pass goes on.
type damagedPackError struct {
	pack fragment.ObjectID
	err  error
}

func (e *damagedPackError) Error() string { return fmt.Sprintf("merge packs: %v", e.err) }

// mergeReader reads the rows of the packs that a job merges, in the order in which the job writes them. The packs are
// sorted in that order too, so each window of rows takes one request for each sorted run, and no scratch space.
type mergeReader struct {
	*job
	unread []part
	loaded []part // in window
	window memory
}

func newMergeReader(j *job) *mergeReader {
	m := &mergeReader{job: j}
	for _, s := range j.stays {
		for i, row := range s.rows {
			if !row.Lost && j.run.objects[row.Object()].merged {
				m.unread = append(m.unread, part{stay: s, row: &s.rows[i]})
			}
		}
	}
	return m
}

// next returns the bytes of the next row, which the caller may keep. Errors: *damagedPackError, errStopped; the store's.
func (m *mergeReader) next(ctx context.Context) ([]byte, error) {
	if len(m.loaded) == 0 {
		if err := m.load(ctx); err != nil {
			return nil, err
		}
	}
	p := m.loaded[0]
	m.loaded = m.loaded[1:]
	return m.window[p.at:][:p.row.Length], nil
}

func (m *mergeReader) load(ctx context.Context) error {
	if _, _, ok := m.look(m.epoch); !ok {
		return errStopped
	}
	byPack := make(map[fragment.ObjectID]*object)
	var size int64
	n := 0
	for ; n < len(m.unread); n++ {
		p := &m.unread[n]
		if n > 0 && size+int64(p.row.Length) > Limits.WindowBytes {
			break
		}
		p.at = size
		size += int64(p.row.Length)
		id := p.row.Object()
		if byPack[id] == nil {
			byPack[id] = &object{id: id}
		}
		byPack[id].parts = append(byPack[id].parts, *p)
	}
	m.loaded = m.unread[:n]
	m.unread = m.unread[n:]
	m.window = make(memory, size)

	var mu sync.Mutex
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(readsAtOnce)
	for id, o := range byPack {
		g.Go(func() error {
			_, read, err := m.readObject(reading, o, m.window)
			mu.Lock()
			defer mu.Unlock()
			m.stats.ReadBytes += read
			if errs.Damaged(err) {
				return &damagedPackError{id, err}
			}
			return err
		})
	}
	return g.Wait()
}
