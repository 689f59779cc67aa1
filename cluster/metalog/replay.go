package metalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// readsAtOnce bounds the records that a replay fetches at a time. An owner of small metadata writes a
// checkpoint about that often, so a start usually needs one round.
const readsAtOnce = CheckpointEvery

// readAheadBytes bounds the records that a replay fetches while it decodes the checkpoint, give or take one round.
const readAheadBytes = 16 << 20

// CheckpointEvery is after how many records an owner should write a checkpoint, if it has at most FewLogs logs.
const CheckpointEvery = 128

// With more logs, a checkpoint is due after a record for every logsPerRecord logs, or a command for every logsPerCommand.
// So the checkpoints cost in proportion to the changes, and a replay takes less time than the decoding before it.
const (
	FewLogs        = CheckpointEvery * logsPerRecord
	logsPerRecord  = 256
	logsPerCommand = 8
)

// Load returns metadata with all that was committed before the call. They are empty if the bucket
// has neither a checkpoint nor a record. It writes nothing. known is that of fsm.Restore.
// Errors: fragment.ErrCorrupt if a record or all usable checkpoints are missing or damaged,
// *fragment.VersionError, fsm.ErrStop, the store's.
func Load(ctx context.Context, store checkpoint.Store, known *fsm.State) (*fsm.State, error) {
	for {
		r, err := begin(ctx, store, known)
		if err != nil {
			return nil, err
		}
		err = r.checked(ctx, r.readListed(ctx))
		if errors.Is(err, checkpoint.ErrStale) {
			continue
		}
		if err != nil {
			return nil, err
		}
		return r.state, nil
	}
}

// Continue applies to s the records that follow it. After an error, s has those before the one
// that failed. Errors: checkpoint.ErrStale, after which s is of no use; those of Load.
func Continue(ctx context.Context, store checkpoint.Store, s *fsm.State) error {
	r := &replay{store: store, state: s, base: checkpoint.Of(s)}
	return r.checked(ctx, r.readListed(ctx))
}

// replay is metadata on their way to the end of the log. They count only once they are checked:
// records after the base may have been collected, and a stray fence may stand in their place.
type replay struct {
	store checkpoint.Store
	state *fsm.State
	base  checkpoint.ID

	listed []checkpoint.ID // the records after base, as listed while it was read; nil once they are applied

	fetched map[checkpoint.ID]*Record // some of the listed records, until they are applied
}

// begin starts a replay at the newest checkpoint that can be read, ordinary or interim.
func begin(ctx context.Context, store checkpoint.Store, known *fsm.State) (*replay, error) {
	var tried []base
	var damage error
	for {
		bases, err := listBases(ctx, store)
		if err != nil {
			return nil, err
		}
		// A collector may have replaced them all since the last listing. If not, they are lost.
		if slices.Equal(bases, tried) {
			return nil, fmt.Errorf("%w: no checkpoint of the metadata can be read: %w", fragment.ErrCorrupt, damage)
		}
		tried, damage = bases, nil
		for _, b := range bases {
			r, err := b.begin(ctx, store, known)
			if err == nil {
				return r, nil
			}
			// A manifest has no checksum, so an unknown version may be damage too.
			if !errs.Damaged(err) && !errs.Has[*fragment.VersionError](err) {
				return nil, err
			}
			damage = errors.Join(damage, err)
		}
	}
}

// base is a checkpoint at which a replay may begin. The zero value stands for empty metadata.
type base struct {
	id      checkpoint.ID
	interim bool
}

// begin reads the checkpoint, and meanwhile lists the records after it and begins to fetch them.
func (b base) begin(ctx context.Context, store checkpoint.Store, known *fsm.State) (*replay, error) {
	r := &replay{store: store, base: b.id}
	g, reading := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		r.state, err = b.read(reading, store, known)
		return err
	})
	g.Go(func() error {
		listed, err := listFrom(reading, store, checkpoint.ID{Incarnation: max(b.id.Incarnation, 1), Index: b.id.Index + 1})
		r.listed = append([]checkpoint.ID{}, listed...)
		r.fetched = readAhead(reading, store, listed)
		return err
	})
	return r, g.Wait()
}

// readAhead fetches the first records if they take several rounds. It ends at a failure, which the replay meets again.
func readAhead(ctx context.Context, store checkpoint.Store, ids []checkpoint.ID) map[checkpoint.ID]*Record {
	fetched := make(map[checkpoint.ID]*Record)
	for bytes := 0; len(ids) > readsAtOnce && bytes < readAheadBytes; ids = ids[readsAtOnce:] {
		records, failures := readAtOnce(ctx, store, ids[:readsAtOnce], nil)
		for i, record := range records {
			if failures[i] != nil {
				return fetched
			}
			fetched[ids[i]] = record
			bytes += HeadLen
			for _, c := range record.Commands {
				bytes += len(c)
			}
		}
	}
	return fetched
}

func (b base) read(ctx context.Context, store checkpoint.Store, known *fsm.State) (*fsm.State, error) {
	switch {
	case b == base{}:
		return fsm.New(), nil
	case b.interim:
		return checkpoint.Read(ctx, checkpoint.InterimReader(store), b.id, known)
	}
	return checkpoint.Read(ctx, store, b.id, known)
}

// listBases returns the bases whose records are not collected, the newest first.
func listBases(ctx context.Context, store checkpoint.Store) ([]base, error) {
	var ordinary, interim []checkpoint.ID
	g, listing := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		ordinary, err = checkpoint.List(listing, store)
		return err
	})
	g.Go(func() (err error) {
		interim, err = checkpoint.List(listing, checkpoint.Interim(store))
		return err
	})
	if err := g.Wait(); err != nil {
		return nil, err
	}
	all := []base{{}}
	for _, id := range ordinary {
		all = append(all, base{id: id})
	}
	for _, id := range interim {
		all = append(all, base{id: id, interim: true})
	}
	slices.SortStableFunc(all, func(a, b base) int { return b.id.Compare(a.id) })
	point, _ := checkpoint.Point(ordinary)
	newest := all[0].id
	return slices.DeleteFunc(all, func(b base) bool {
		otherIncarnation := max(b.id.Incarnation, 1) < newest.Incarnation
		return b.id.Compare(point) < 0 || otherIncarnation
	}), nil
}

// checked returns the outcome of reading records, unless collection may explain what was read.
func (r *replay) checked(ctx context.Context, outcome error) error {
	if err := checkpoint.CheckFresh(ctx, r.store, r.base); err != nil {
		return err
	}
	return outcome
}

// readListed applies the records that a listing shows after the state.
func (r *replay) readListed(ctx context.Context) (err error) {
	listed := r.listed
	r.listed = nil
	if listed == nil {
		if listed, err = listFrom(ctx, r.store, after(r.state)); err != nil {
			return err
		}
	}
	for some := range slices.Chunk(listed, readsAtOnce) {
		if err := r.readAll(ctx, some); err != nil {
			return err
		}
	}
	r.fetched = nil
	return nil
}

// listFrom lists the records of an incarnation from an index on.
func listFrom(ctx context.Context, store checkpoint.Store, from checkpoint.ID) ([]checkpoint.ID, error) {
	prefix := fmt.Sprintf("%s%016x-", Prefix, from.Incarnation)
	var listed []checkpoint.ID
	for key, err := range store.List(ctx, prefix, Key(checkpoint.ID{Incarnation: from.Incarnation, Index: from.Index - 1})) {
		if err != nil {
			return nil, fmt.Errorf("list the metadata records: %w", err)
		}
		if id, ok := ParseKey(key); ok {
			listed = append(listed, id)
		}
	}
	return listed, nil
}

// readAtOnce fetches records at the same time, and returns each one or its error. It takes those that fetched has from there.
func readAtOnce(ctx context.Context, store checkpoint.Store, ids []checkpoint.ID, fetched map[checkpoint.ID]*Record) ([]*Record, []error) {
	records := make([]*Record, len(ids))
	failures := make([]error, len(ids))
	var g errgroup.Group
	for i, id := range ids {
		if record, ok := fetched[id]; ok {
			records[i] = record
			continue
		}
		g.Go(func() error {
			records[i], failures[i] = Read(ctx, store, id)
			return nil
		})
	}
	_ = g.Wait() // the failures count in the order of the records
	return records, failures
}

// readAll fetches listed records at the same time, and applies them in order.
func (r *replay) readAll(ctx context.Context, ids []checkpoint.ID) error {
	records, failures := readAtOnce(ctx, r.store, ids, r.fetched)
	for i, id := range ids {
		// A listing is not atomic, and misses a record that is created behind its position.
		for after(r.state).Index < id.Index {
			if err := r.readNext(ctx); err != nil {
				return err
			}
		}
		if failures[i] != nil {
			return missingIsCorrupt(id, failures[i])
		}
		if err := r.apply(records[i]); err != nil {
			return err
		}
	}
	return nil
}

// readNext applies the next record, which is known to have existed.
func (r *replay) readNext(ctx context.Context) error {
	id := after(r.state)
	record, err := Read(ctx, r.store, id)
	if err != nil {
		return missingIsCorrupt(id, err)
	}
	return r.apply(record)
}

func missingIsCorrupt(id checkpoint.ID, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return corrupt(Key(id), "this record of the metadata is missing")
	}
	return err
}

func (r *replay) apply(record *Record) error {
	_, err := applyTo(r.state, record)
	return err
}

// applyTo applies a record, and returns the first refusal among its commands.
func applyTo(s *fsm.State, r *Record) (refusal, _ error) {
	if err := r.follows(after(s), s.Cluster().ID); err != nil {
		return nil, err
	}
	for i, b := range r.Commands {
		c, err := fsm.Decode(b)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", Key(r.ID), err)
		}
		result, err := s.Apply(r.ID.Index+uint64(i), c)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", Key(r.ID), err)
		}
		if refusal == nil {
			refusal = result.Err
		}
	}
	return refusal, nil
}

// follows checks that a record is the next one of a cluster's log. The zero cluster is any.
func (r *Record) follows(next checkpoint.ID, cluster fragment.ClusterID) error {
	if r.ID != next {
		return corrupt(Key(r.ID), "it begins within the record before it, after which comes %s", Key(next))
	}
	if !cluster.IsZero() && r.Cluster != cluster {
		return corrupt(Key(r.ID), "it belongs to cluster %s, and the metadata to cluster %s", r.Cluster, cluster)
	}
	return nil
}
