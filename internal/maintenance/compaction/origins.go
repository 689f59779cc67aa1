package compaction

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/wal/api"
)

// A job keeps the fragment numbers of the entries that it copies or drops, because the positions of prefix reads
// consist of such numbers. See fragment.Origin.

// directoriesAtOnce bounds the directories of packs that a job decodes at a time.
const directoriesAtOnce = 8

// takeOrigins notes what a job drops of a cut, and gives bounds to the rows that have no origin. A joined cut would
// give them wider ones.
func (r *run) takeOrigins(x *fragment.Index, needs []need) {
	for _, d := range x.Dropped {
		r.drop(stayKey{d.Log, d.Attachment}, d.Span)
	}
	for i, l := range x.Logs {
		for n, row := range l.Rows {
			span := row.Span(x.Origin())
			if !row.Job.IsZero() {
				l.Rows[n].Origin = span.Origin
			}
			if !needs[i].has(span.From, span.To) {
				r.drop(stayKey{l.Log, l.Attachment}, span)
			}
		}
	}
}

func (r *run) drop(k stayKey, s fragment.Span) {
	if s.From < s.To {
		r.dropped[k] = fragment.AddSpan(r.dropped[k], s)
	}
}

// readSteps reads the directories of the packs that the job copies, where a row is from several fragments. The
// entries of a pack with a damaged directory are copied all the same, and keep the bounds of their origins.
func (j *job) readSteps(ctx context.Context) error {
	packs := make(map[*object]bool)
	for _, s := range j.stays {
		for _, row := range s.rows {
			if o := j.run.objects[row.Object()]; !row.Lost && (o.copied || o.merged) && row.Origin.First < row.Origin.Last {
				packs[o] = true
			}
		}
	}
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(directoriesAtOnce)
	for o := range packs {
		reads.Go(func() error {
			if err := j.wait(ctx, checked.PeekBytes); err != nil {
				return err
			}
			pack, err := checked.Read(ctx, j.cfg.Store, checked.At(j.run.cluster, j.epoch, o.id), checked.Directory)
			switch {
			case err == nil:
				o.steps = pack.Directory.Steps()
			case !errs.Damaged(err):
				return err
			}
			return nil
		})
	}
	return reads.Wait()
}

// withOrigins yields the batches of a row with their origins.
func (j *job) withOrigins(row fragment.Row, batches []fragment.Batch) iter.Seq2[fragment.Batch, fragment.Origin] {
	return func(yield func(fragment.Batch, fragment.Origin) bool) {
		whole := row.Span(fragment.Origin{})
		rest := batches
		for span := range j.run.objects[row.Object()].steps[row.Offset].Divide(whole) {
			for ; len(rest) > 0 && rest[0].From() < span.To; rest = rest[1:] {
				if !yield(rest[0], span.Origin) {
					return
				}
			}
		}
	}
}

// keepsOrigins reports whether every node can decode them. The level never falls, so a job whose inputs have origins
// keeps them.
func (j *job) keepsOrigins() (keeps bool) {
	j.cfg.Meta.View(func(s *fsm.State) { keeps = s.Require(api.LevelExactPositions) == nil })
	return keeps
}

// droppedSpans returns Index.Dropped. It leaves out the logs that no read of a prefix can name.
func (j *job) droppedSpans() (all []fragment.Dropped) {
	keys := slices.SortedFunc(maps.Keys(j.run.dropped), func(a, b stayKey) int {
		return cmp.Or(cmp.Compare(a.log, b.log), cmp.Compare(a.attachment, b.attachment))
	})
	for some := range slices.Chunk(keys, staysPerView) {
		j.cfg.Meta.View(func(s *fsm.State) {
			for _, k := range some {
				if !canBeNamed(s, k.log) {
					continue
				}
				for _, span := range j.run.dropped[k] {
					all = append(all, fragment.Dropped{Log: k.log, Attachment: k.attachment, Span: span})
				}
			}
		})
	}
	return all
}

// canBeNamed reports whether a user's log exists, or the metadata record its deletion.
func canBeNamed(s *fsm.State, id fragment.LogID) bool {
	if l, exists := s.Log(id); exists {
		return !fsm.Internal(l.Name)
	}
	_, recorded := fsm.Deleted(s, id)
	return recorded
}
