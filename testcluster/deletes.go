package testcluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/node"
)

// checkDeletes returns the store as the nodes use it: the test fails if one of them deletes an
// object that is still needed.
func (c *Cluster) checkDeletes() blobstore.Raw {
	var needed atomic.Int64
	return newDeleteCheck(keepOpen{c.Store}, deleteCheckConfig{
		States: c.states,
		Needed: func(err error) {
			if needed.Add(1) <= violationsMax {
				c.note("%v", err)
				c.t.Errorf("testcluster: %v", err)
			}
		},
		Unchecked: func(err error) { c.note("%v", err) },
	})
}

// states calls f with the metadata that each running node has applied.
func (c *Cluster) states(f func(*fsm.State)) {
	c.mu.Lock()
	nodes := c.nodes
	c.mu.Unlock()
	for _, n := range nodes {
		if up := n.Node(); up != nil {
			node.MemberOf(up).View(f)
		}
	}
}

// deleteCheckConfig connects a deleteCheck to a test.
type deleteCheckConfig struct {
	// States calls f with the metadata of each running node.
	States func(f func(*fsm.State))
	// Needed reports a delete of an object that is needed. The delete goes ahead.
	Needed func(err error)
	// Unchecked reports a delete that could not be checked, for example because a test has
	// damaged an index.
	Unchecked func(err error)
}

// deleteCheck is a store that checks, at every delete, that nothing needs the object any more.
//
// It consults the newest metadata of any running node and the two newest checkpoints. It shares
// no code with the collector, and it also asks what the collector takes on trust: whether every
// untrimmed entry of the object has another place in the indexes.
type deleteCheck struct {
	blobstore.Raw
	cfg     deleteCheckConfig
	written atomic.Bool // a checkpoint was created since the last listing

	// turn guards what follows. It is a channel because the store may sleep in fake time.
	turn        chan struct{}
	checkpoints []checkpoint.ID // the two newest, or fewer
	states      map[checkpoint.ID]*fsm.State
	indexes     map[fragment.IndexRef]*indexSummary
	deleted     map[string]bool // keys under chains/ and metadata/
}

// newDeleteCheck wraps a store.
func newDeleteCheck(raw blobstore.Raw, c deleteCheckConfig) *deleteCheck {
	s := &deleteCheck{Raw: raw, cfg: c, turn: make(chan struct{}, 1), deleted: make(map[string]bool)}
	s.written.Store(true)
	return s
}

// Create implements [blobstore.Raw].
func (s *deleteCheck) Create(ctx context.Context, key string, parts [][]byte) error {
	if strings.HasPrefix(key, checkpoint.Prefix) {
		defer s.written.Store(true)
	}
	return s.Raw.Create(ctx, key, parts)
}

// Delete implements [blobstore.Raw].
func (s *deleteCheck) Delete(ctx context.Context, key string) error {
	if !temporary(key) {
		select {
		case s.turn <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		why, err := s.check(ctx, key)
		<-s.turn
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case why != "":
			s.cfg.Needed(fmt.Errorf("%s was deleted, but %s", key, why))
		case err != nil:
			s.cfg.Unchecked(fmt.Errorf("the delete of %s was not checked: %w", key, err))
		}
	}
	return s.Raw.Delete(ctx, key)
}

func temporary(key string) bool {
	return strings.HasPrefix(key, "probe/") || strings.HasPrefix(key, "scratch/")
}

// check returns why an object is needed, or "".
func (s *deleteCheck) check(ctx context.Context, key string) (why string, err error) {
	body, err := s.read(ctx, key)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	o := describeDeleted(key, body, s.deleted[key])
	if o.inChain || o.isRecord() {
		s.deleted[key] = true
	}
	// A listing for every delete would take quadratic time. An old listing is not enough to
	// object, though: a recovery writes its checkpoint past this deleteCheck.
	if !s.written.Swap(false) {
		if why, err := s.needs(ctx, o); why == "" && err == nil {
			return "", nil
		}
	}
	if err := s.list(ctx); err != nil {
		s.written.Store(true)
		return "", err
	}
	return s.needs(ctx, o)
}

// list finds the two newest checkpoints, and drops what was cached for earlier ones.
func (s *deleteCheck) list(ctx context.Context) error {
	all, err := checkpoint.List(ctx, s.bucket())
	s.checkpoints = all[max(len(all)-2, 0):]
	s.states, s.indexes = make(map[checkpoint.ID]*fsm.State), make(map[fragment.IndexRef]*indexSummary)
	return err
}

// needsInterim says why an interim checkpoint is needed, if it is.
func (s *deleteCheck) needsInterim(ctx context.Context, id checkpoint.ID) (why string, err error) {
	all, err := checkpoint.List(ctx, checkpoint.Interim(s.bucket()))
	if err != nil {
		return "", err
	}
	for _, other := range append(all, s.checkpoints...) {
		if other.Compare(id) > 0 {
			return "", nil
		}
	}
	return "no checkpoint is newer", nil
}

// needs asks the two newest checkpoints and the current metadata.
func (s *deleteCheck) needs(ctx context.Context, o deletedObject) (why string, err error) {
	if id, ok := checkpoint.ParseKey(o.key); ok {
		if strings.HasPrefix(o.key, checkpoint.InterimPrefix) {
			return s.needsInterim(ctx, id)
		}
		if len(s.checkpoints) < 2 || id.Compare(s.checkpoints[0]) >= 0 {
			return "it is not older than the two newest checkpoints", nil
		}
		return "", nil
	}
	if o.isRecord() {
		return s.needsRecord(o), nil
	}
	if o.epoch == 0 {
		return "objects of its kind are never deleted", nil
	}
	var views []metadataView
	var errs []error
	var newest checkpoint.ID
	for _, id := range s.checkpoints {
		newest = id
		if s.states[id] == nil {
			state, err := checkpoint.Read(ctx, s.bucket(), id, nil)
			if err != nil {
				errs = append(errs, err)
				continue
			}
			s.states[id] = state
		}
		views = append(views, metadataViewOf(s.states[id], id.Key(), o))
	}
	// The nodes that run may all be behind the node that wrote the newest checkpoint.
	var current *metadataView
	s.cfg.States(func(m *fsm.State) {
		if id := checkpoint.Of(m); id.Compare(newest) > 0 {
			newest, current = id, new(metadataViewOf(m, fmt.Sprintf("the current metadata (index %d)", id.Index), o))
		}
	})
	if current != nil {
		views = append(views, *current)
	}
	for _, v := range views {
		why, err := s.neededIn(ctx, v, o)
		if why != "" {
			return fmt.Sprintf("according to %s, %s", v.name, why), nil
		}
		errs = append(errs, err)
	}
	return "", errors.Join(errs...)
}

func (s *deleteCheck) read(ctx context.Context, key string) ([]byte, error) {
	b, _, err := s.ReadRange(ctx, key, 0, fragment.ObjectBytesMax+1)
	return b, err
}

func (s *deleteCheck) bucket() *blobstore.Bucket { return blobstore.New(s.Raw, blobstore.Options{}) }
