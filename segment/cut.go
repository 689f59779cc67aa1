package segment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// producerIdle is how long an anonymous producer is remembered after its last
// batch.
const producerIdle = fragment.Micros(10 * time.Minute / time.Microsecond)

// retryCut is the pause after a cut that did not succeed.
const retryCut = time.Second

// A reader pays a request for each fragment that is not compacted, and the last cut never is. So a trickle of small
// fragments is cut before Options.CutFragments.
const (
	cutFragmentsDefault = 4096
	earlyCutFragments   = 1024
	// earlyCutAge keeps a local disk, which takes thousands of fragments a second, from being cut more often.
	earlyCutAge = 10 * time.Second
	// earlyCutLogs is how many logs' states an early cut may write for each of its fragments. Every index has them all.
	earlyCutLogs = 32
)

// cutsEarly reports whether so many uncut fragments are enough for a cut, on a chain with so many logs.
// A CutFragments above the default asks for fewer cuts, and gets no early ones.
func (o *Options) cutsEarly(fragments uint64, age time.Duration, logs int) bool {
	enough := uint64(max(earlyCutFragments, logs/earlyCutLogs))
	return o.CutFragments <= cutFragmentsDefault && fragments >= enough && age >= earlyCutAge
}

// maybeCut starts a cut if one is due. Appends and acknowledgements never wait for a cut.
func (w *Writer) maybeCut() {
	if w.opts.Commit == nil || !w.segment.due(&w.opts) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return
	}
	if t, _ := w.segment.rotate(); t != nil {
		w.wg.Go(func() {
			if w.cut(w.ctx, t) == nil {
				w.mergeCuts(w.live)
			}
		})
	}
}

// CutNow cuts what is durable and waits for the commit. A chain that is cut up to its end is sealed quickly. It first
// waits for any cut in progress. Errors: the context's; those of Append if the chain has ended.
func (w *Writer) CutNow(ctx context.Context) error {
	if w.opts.Commit == nil {
		return nil
	}
	for goal := w.segment.to(); w.segment.from() < goal; {
		t, busy := w.segment.rotate()
		if t != nil {
			if err := w.cut(ctx, t); err != nil {
				return err
			}
			continue
		}
		if busy == nil { // a concurrent cut has just taken all that was left
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-busy:
		}
	}
	return nil
}

// cut writes the index object of t, which rotate returned, and commits it. It retries until it succeeds, ctx ends or
// the chain ends. After a failure the slices stay in the open segment for the next cut or the seal. A commit with an
// unknown outcome may have succeeded, so every retry proposes the same cut.
func (w *Writer) cut(ctx context.Context, t *tally) error {
	defer w.segment.release()
	p := w.segment.plan()
	for {
		w.mu.Lock()
		over := w.err
		w.mu.Unlock()
		if over != nil {
			return over
		}
		err := w.tryCut(ctx, p)
		if err == nil {
			return nil
		}
		w.opts.Metrics.cutErrors.Inc()
		w.segment.failed(err)
		w.opts.Logger.Warn("cut segment", "chain", w.chain.Epoch, "from", t.from, "to", t.to, "err", err)
		select {
		case <-ctx.Done():
			return err
		case <-w.live.Done():
		case <-time.After(retryCut):
		}
	}
}

// cutPatience is how long a cut may take before it counts as failing.
const cutPatience = time.Minute

// CutErr returns an error while a cut has been failing for a minute. Appends go on, but the next seal has more to read,
// and nothing new can be compacted. A store that refuses the index gives no error, because a create is repeated.
func (w *Writer) CutErr() error {
	s := &w.segment
	s.mu.RLock()
	defer s.mu.RUnlock()
	took := time.Since(s.begun) // fresh began when the cut did
	if s.cutting == nil || took < cutPatience {
		return nil
	}
	cause := cmp.Or(s.cutErr, errors.New("the bucket has not accepted its index, or Raft has not committed it"))
	return fmt.Errorf("a cut of chain %d began %v ago: %w", uint64(w.chain.Epoch), took.Round(time.Second), cause)
}

// plannedCut is a cut from its first attempt until its commit.
type plannedCut struct {
	index  *fragment.Index
	before []indexstore.Part // the state parts of the last cut

	ref    fragment.IndexRef // zero until the index is stored
	stored indexstore.Index
}

func (w *Writer) tryCut(ctx context.Context, p *plannedCut) (err error) {
	x := p.index
	if p.ref == (fragment.IndexRef{}) {
		if p.ref, p.stored, err = writeIndex(ctx, w.store, w.chain, x, p.before); err != nil {
			return err
		}
	}
	c := fragment.Cut{From: x.From, To: x.To, Index: p.ref}
	if err := w.opts.Commit(ctx, c); err != nil {
		return err
	}
	w.opts.Metrics.cuts.Inc()
	if w.opts.Cache != nil {
		w.opts.Cache.putIndex(cacheKey{index: p.ref.Key}, p.stored, int(p.ref.Size))
	}
	w.segment.committed(c, p)
	return nil
}

// expire forgets the anonymous producers that had been idle for producerIdle when their log got its last batch. It
// records the highest forgotten id, so that none of them is mistaken for a new producer. It uses only times stored in
// the chain, so that a rebuilt index is identical byte for byte.
func expire(states []fragment.LogState) {
	for i := range states {
		s := &states[i]
		s.Deleted = nil // all earlier states are merged into this one
		s.Kafka = s.Kafka.Expire(s.Time)
		idle := func(p fragment.ProducerState) bool { return p.Name == "" && p.Time < s.Time-producerIdle }
		if !slices.ContainsFunc(s.Producers, idle) {
			continue
		}
		var kept []fragment.ProducerState // the old slice is shared
		for _, p := range s.Producers {
			if idle(p) {
				s.Dropped = max(s.Dropped, p.ID)
			} else {
				kept = append(kept, p)
			}
		}
		s.Producers = kept
	}
}
