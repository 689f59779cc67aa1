package backup

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// With Config.Recheck, a run reads all that the copy's runs need, and replaces what is damaged or missing.

// objectSet is a set of the objects of chains. The zero value is empty. It is safe for concurrent use.
type objectSet struct {
	mu     sync.Mutex
	groups map[objectGroup]uint64 // a bit for each object
}

// objectGroup is 64 objects with consecutive numbers.
type objectGroup struct {
	epoch fragment.Epoch
	job   fragment.Job
	n     uint64
}

func placeOf(o chainmeta.Object) (objectGroup, uint64) {
	return objectGroup{o.Epoch, o.ID.Job, o.ID.N / 64}, 1 << (o.ID.N % 64)
}

func (s *objectSet) add(o chainmeta.Object) {
	group, bit := placeOf(o)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.groups == nil {
		s.groups = make(map[objectGroup]uint64)
	}
	s.groups[group] |= bit
}

func (s *objectSet) has(o chainmeta.Object) bool {
	group, bit := placeOf(o)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.groups[group]&bit != 0
}

// mend makes the target have an intact object under each of some keys, which are copies of one object. It takes that from
// another of the keys, or from the source. If there is none, the error is one of errs.Damaged.
func (p *pass) mend(ctx context.Context, keys []string, check func(key string, b []byte) error) error {
	var intact []byte
	var lacking []string
	var damage error
	for _, key := range keys {
		switch b, err := readChecked(ctx, p.Target, key, check); {
		case err == nil:
			intact = b
		case errs.Damaged(err):
			lacking = append(lacking, key)
		default:
			return err
		}
	}
	for i := 0; intact == nil && i < len(keys); i++ {
		switch b, err := readChecked(ctx, p.Source, keys[i], check); {
		case err == nil:
			intact = b
		case errs.Damaged(err):
			damage = err
		default:
			return err
		}
	}
	if intact == nil {
		return damage
	}
	for _, key := range lacking {
		if err := p.store(ctx, key, intact, true); err != nil {
			return err
		}
	}
	return p.unmark(ctx, keys[0])
}

// mendIndex mends the index of an older run, and its parts. What stays damaged is left to the caller's check.
func (p *pass) mendIndex(ctx context.Context, e fragment.Epoch, ref fragment.IndexRef) error {
	err := p.mend(ctx, ref.Keys(), func(key string, b []byte) error {
		if !matches(b, ref) {
			return &fragment.CorruptError{Object: key, Reason: "it is not the index that the metadata name"}
		}
		return nil
	})
	var x indexstore.Index
	if err == nil {
		x, err = indexstore.Open(ctx, p.Target, ref)
	}
	if errs.Damaged(err) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, part := range x.Root.Parts() {
		keys := part.ID.Keys(e)
		if p.mendedParts[keys[0]] {
			continue
		}
		p.mendedParts[keys[0]] = true
		if err := p.mend(ctx, keys[:], part.ID.Check); err != nil && !errs.Damaged(err) {
			return err
		}
	}
	return nil
}

// mendObject replaces an object of an older run that is damaged or missing, and reports whether it could.
func (p *pass) mendObject(ctx context.Context, o chainmeta.Object) (bool, error) {
	l, err := p.load(ctx, p.Source, o)
	if err != nil || l.damage != nil || l.head.Kind == fragment.KindGap {
		return false, err
	}
	return true, p.store(ctx, o.Key(), l.bytes, true)
}

// mendOlderRuns mends the runs that stay beside the new one, and marks the objects that are intact nowhere. So
// these runs keep all else. It sets p.lostObjects.
func (p *pass) mendOlderRuns(ctx context.Context) error {
	if !p.Recheck || !p.pruning.keepsPrevious {
		return nil
	}
	var keys []runKey
	for k, err := range p.begun.keptRuns(ctx, p.Target) {
		if err != nil {
			return err
		}
		if k.number >= p.pruning.oldest.number {
			keys = append(keys, k)
		}
	}
	c, err := newRunChecker(ctx, p.Target, RunCheck{Read: func(int64) {}, Damaged: func(key string, err error, run RunInfo) {
		if errs.Damaged(err) {
			p.lostObjects = append(p.lostObjects, lostObject{key, run})
		}
	}})
	if err != nil {
		return err
	}
	c.objects = p.intact
	c.mender = p
	for _, k := range slices.Backward(keys) {
		if err := c.checkRun(ctx, p.Target, p.begun, k); err != nil {
			return err
		}
	}
	for _, o := range p.lostObjects {
		if err := p.mark(ctx, o.key); err != nil {
			return err
		}
	}
	return nil
}

// lostObject is an object that only older runs need, with the newest of those.
type lostObject struct {
	key string
	run RunInfo
}

// deleteDamagedRuns deletes those of the copy's run objects that are damaged. Their runs then count as missing.
func (p *pass) deleteDamagedRuns(ctx context.Context) error {
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(requestsAtOnce)
	for k, err := range p.begun.keptRuns(reading, p.Target) {
		if err != nil {
			return errors.Join(g.Wait(), err)
		}
		g.Go(func() error {
			_, err := p.begun.readRun(reading, p.Target, k)
			if errs.Damaged(err) {
				return p.Target.Delete(reading, k.String())
			}
			return err
		})
	}
	return g.Wait()
}

// deleteDamagedCheckpoints deletes the manifests before the run's own until one can be read, because a bucket's two newest
// checkpoints must be intact.
func (p *pass) deleteDamagedCheckpoints(ctx context.Context) error {
	all, err := checkpoint.List(ctx, p.Target)
	if err != nil {
		return err
	}
	for _, id := range slices.Backward(all) {
		if id.Compare(checkpoint.Of(p.state)) >= 0 {
			continue
		}
		if _, err := p.readCheckpoint(ctx, id); !errs.Damaged(err) {
			return err
		}
		if err := p.Target.Delete(ctx, id.Key()); err != nil {
			return err
		}
	}
	return nil
}

// writeCheckpoint stores the run's checkpoint, and reads it back. An earlier run of the same state may have left a damaged one.
func (p *pass) writeCheckpoint(ctx context.Context) error {
	id := checkpoint.Of(p.state)
	write := func() error {
		if _, err := checkpoint.Write(ctx, p.Target, p.state); err != nil {
			return err
		}
		_, err := p.readCheckpoint(ctx, id)
		return err
	}
	err := write()
	if errors.Is(err, fs.ErrExist) {
		switch _, damage := p.readCheckpoint(ctx, id); {
		case damage == nil: // the create may have compared its bytes with a damaged response
			err = write()
		case errs.Damaged(damage):
			err = damage
		}
	}
	if !errs.Damaged(err) {
		return err
	}
	if err := p.Target.Delete(ctx, id.Key()); err != nil {
		return err
	}
	if err := deleteWhere(ctx, p.Target, checkpoint.PartsPrefix+id.String(), func(string) bool { return true }); err != nil {
		return err
	}
	return write()
}

// writeGuard stores the guard. A create compares only the ends of an object, so a recheck reads all of it first.
func (c *Config) writeGuard(ctx context.Context, cluster fragment.ClusterID) error {
	if !c.Recheck {
		return checkpoint.WriteGuard(ctx, c.Target, cluster)
	}
	var keys []string
	if err := eachKey(ctx, c.Target, fragment.IndexPrefix(checkpoint.GuardEpoch), func(key string) { keys = append(keys, key) }); err != nil {
		return err
	}
	for _, key := range keys {
		_, err := readAs(ctx, c.Target, key, indexstore.Decode)
		if errs.Damaged(err) {
			err = c.Target.Delete(ctx, key)
		}
		if err != nil {
			return err
		}
	}
	return checkpoint.WriteGuard(ctx, c.Target, cluster)
}
