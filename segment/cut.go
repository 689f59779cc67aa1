package segment

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/errs"
)

// producerIdle is how long an anonymous producer is remembered after its last
// batch.
const producerIdle = fragment.Micros(10 * time.Minute / time.Microsecond)

// retryCut is the pause after a cut that did not succeed.
const retryCut = time.Second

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
	x, states := w.segment.plan()
	for {
		w.mu.Lock()
		over := w.err
		w.mu.Unlock()
		if over != nil {
			return over
		}
		ref, err := writeIndex(ctx, w.store, w.chain.Cluster, w.chain.Epoch, x)
		if err == nil {
			c := Cut{From: t.from, To: t.to, Index: ref}
			if err = w.opts.Commit(ctx, c); err == nil {
				w.opts.Metrics.cuts.Inc()
				if w.opts.Cache != nil {
					w.opts.Cache.putIndex(ref.Key, x, int(ref.Size))
				}
				w.segment.committed(c, states)
				return nil
			}
		}
		w.opts.Metrics.cutErrors.Inc()
		w.opts.Logger.Warn("cut segment", "chain", w.chain.Epoch, "from", t.from, "to", t.to, "err", err)
		select {
		case <-ctx.Done():
			return err
		case <-w.live.Done():
		case <-time.After(retryCut):
		}
	}
}

// expire forgets the anonymous producers that had been idle for producerIdle when their log got its last batch. It
// records the highest forgotten id, so that none of them is mistaken for a new producer. It uses only times stored in
// the chain, so that a rebuilt index is identical byte for byte.
func expire(states map[fragment.LogID]fragment.LogState) {
	for id, s := range states {
		if kafka := s.Kafka.Expire(s.Time); kafka != s.Kafka {
			s.Kafka = kafka
			states[id] = s
		}
		var kept []fragment.ProducerState
		for _, p := range s.Producers {
			if p.Name == "" && p.Time < s.Time-producerIdle {
				s.Dropped = max(s.Dropped, p.ID)
			} else {
				kept = append(kept, p)
			}
		}
		if len(kept) < len(s.Producers) {
			s.Producers = kept
			states[id] = s
		}
	}
}

// writeIndex creates an index object. Equal contents give equal keys and bytes, so a retry or a second sealer finds its
// own object and succeeds.
func writeIndex(ctx context.Context, store Store, cluster fragment.ClusterID, e fragment.Epoch, x *fragment.Index) (Ref, error) {
	o := encodeIndex(cluster, e, x, fragment.ObjectBytesMax)
	if o.Size > fragment.ObjectBytesMax {
		return Ref{}, fmt.Errorf("index of chain %d, objects [%d, %d): %d bytes, an object has at most %d",
			uint64(e), x.From, x.To, o.Size, fragment.ObjectBytesMax)
	}
	sum := fragment.Checksum(o.Parts...)
	ref := Ref{Key: fragment.IndexKey(e, x.From, x.To, sum), Size: uint64(o.Size), Checksum: sum}
	if err := store.Create(ctx, ref.Key, o.Parts...); err != nil {
		return Ref{}, fmt.Errorf("create index %s: %w", ref.Key, err)
	}
	return ref, nil
}

// encodeIndex encodes an index, in at most bytesMax bytes if possible. To shrink it, it remembers fewer batches per
// producer. A retry of a forgotten batch is refused as already stored, and is never stored twice. It likewise remembers
// fewer producers of a stream, and fewer Kafka producers.
func encodeIndex(cluster fragment.ClusterID, e fragment.Epoch, x *fragment.Index, bytesMax int) fragment.Object {
	head := fragment.Head{Kind: fragment.KindIndex, Epoch: e, N: x.To, Cluster: cluster}
	o := fragment.Encode(head, &fragment.Directory{Index: x})
	for keep := fragment.InFlightMax / 2; o.Size > bytesMax && keep > 0; keep /= 2 {
		less := *x
		less.States = make([]fragment.LogState, len(x.States))
		for i, s := range x.States {
			s.Producers = slices.Clone(s.Producers)
			for j := range s.Producers {
				p := &s.Producers[j]
				p.Batches = p.Batches[max(0, len(p.Batches)-keep):]
			}
			if s.Stream != nil {
				stream := *s.Stream
				if stream.Floor == 0 {
					stream.Producers = stream.Producers[max(0, len(stream.Producers)-16*keep):]
				} else if n := len(stream.Producers) - 8*keep*keep; n > 0 {
					stream.Producers, stream.Floor = stream.Producers[n:], stream.Producers[n].Version
				}
				s.Stream = &stream
			}
			s.Kafka = s.Kafka.Newest(2 * keep * keep)
			less.States[i] = s
		}
		o = fragment.Encode(head, &fragment.Directory{Index: &less})
	}
	return o
}

// readIndex reads the index object that a Ref names.
func readIndex(ctx context.Context, store Store, ref Ref) (*fragment.Index, error) {
	b, size, err := store.ReadRange(ctx, ref.Key, 0, fragment.ObjectBytesMax)
	if err != nil {
		return nil, fmt.Errorf("read index %s: %w", ref.Key, err)
	}
	if uint64(size) != ref.Size || uint64(len(b)) != ref.Size || fragment.Checksum(b) != ref.Checksum {
		return nil, &fragment.CorruptError{Object: ref.Key, Reason: fmt.Sprintf(
			"%d bytes with checksum %08x, the metadata says %d with %08x", size, fragment.Checksum(b), ref.Size, ref.Checksum)}
	}
	f, err := fragment.Decode(b)
	if err != nil {
		return nil, fragment.At(err, ref.Key, 0)
	}
	if f.Directory.Index == nil {
		return nil, &fragment.CorruptError{Object: ref.Key, Reason: "no index, a " + f.Head.Kind.String()}
	}
	return f.Directory.Index, nil
}

// loadIndex reads the index of the last of cuts. A damaged or missing index is rebuilt from the chain, on top of the
// previous cut, and is returned with the findings of that walk. attached is set if the last of cuts ends at the seal.
// If objects of unknown content are lost there, the attached logs skip LSNs, as in Seal.
func loadIndex(ctx context.Context, store Store, c Chain, cuts []Cut, attached func() []Stay) (*fragment.Index, *findings, error) {
	if len(cuts) == 0 {
		return &fragment.Index{From: 1, To: 1}, nil, nil
	}
	before, last := cuts[:len(cuts)-1], cuts[len(cuts)-1]
	if last.Compacted() {
		x, err := readCompacted(ctx, store, last.Index)
		return x, nil, err
	}
	var x *fragment.Index
	err := rereading(func() (err error) {
		x, err = readIndex(ctx, store, last.Index)
		return err
	})
	if err == nil {
		return withoutOverlap(x, last), nil, nil
	}
	if !errs.Damaged(err) {
		return nil, nil, err
	}
	base, remade, err := loadIndex(ctx, store, c, before, nil)
	if err != nil {
		return nil, nil, err
	}
	var stays []Stay
	if attached != nil {
		stays = attached()
	}
	f := newFindings(c.Epoch, last.From, base, stays)
	if remade != nil {
		f.carry(remade)
		f.lost = remade.lost // the states that this index starts from may lack something
	}
	err = readSure(ctx, store, c, last.From, last.To, isLost, func(l link) {
		if l.head.Kind == fragment.KindSeal { // a stale sealer put it where a fragment was collected
			l.damage = fs.ErrNotExist
		}
		f.add(l)
	})
	if err != nil {
		return nil, nil, err
	}
	if attached != nil {
		f.skipUnaccounted()
	}
	return f.index(last.To), f, nil
}
