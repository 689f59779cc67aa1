// Package moment finds the metadata and the ends of all chains at one moment, for a backup.
//
// One node has every writer pause, which fixes the ends of its chains. It then freezes the metadata, and lets the writers
// resume. A write beyond an end is neither acknowledged nor shown before its writer resumes, and a command beyond the
// metadata is committed only after all ends were fixed. So whatever began after either of them is beyond the moment too.
//
// A pause ends by itself. The writer reports that when it is told to resume, so the result does not rely on clocks.
package moment

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// pauseMax bounds a pause. It is well below the time after which a journal counts as stalled.
	pauseMax = time.Second
	// uploadWait is how long the writers get to store the fragments before the ends. They have resumed by then.
	// It outlasts the queue of a link that a bulk load has filled.
	uploadWait = 30 * time.Second
	// uploadWaitInTransactions replaces it in a cluster with transactions. Their commits wait meanwhile, in a pause that expires.
	uploadWaitInTransactions = 4 * time.Second
)

// Meta is a node's metadata.
type Meta interface {
	View(func(*fsm.State))
	// Freeze returns the metadata with all that was committed before the call.
	Freeze(ctx context.Context) (*fsm.Frozen, error)
}

// Cluster is what a moment is taken of.
type Cluster struct {
	Meta Meta
	// Call has the node that the request names run Serve.
	Call func(context.Context, *peerv1.PauseWritesRequest) (*peerv1.PauseWritesResponse, error)
}

// Moment is a state of a cluster that has, with each write, all that was acknowledged before that one began.
type Moment struct {
	Metadata *fsm.Frozen
	// LastFragments is by epoch, and they are all in the bucket. An unsealed chain that is left out has none.
	LastFragments map[uint64]uint64
}

// writer is one boot of a node.
type writer struct {
	identity string
	boot     uint64
}

// Take returns a moment during the call. It makes one attempt, and further ones up to the given time.
func (c Cluster) Take(ctx context.Context, until time.Time) (Moment, error) {
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: time.Second}
	for attempt := 1; ; attempt++ {
		m, err := c.attempt(ctx)
		if err == nil {
			return m, nil
		}
		wait := backoff.Jittered(attempt)
		if wait >= time.Until(until) || retry.Sleep(ctx, wait) != nil {
			return m, err
		}
	}
}

func (c Cluster) attempt(ctx context.Context) (Moment, error) {
	p := pause{Cluster: c, id: rand.Uint64()}
	var err error
	wait := uploadWait
	c.Meta.View(func(s *fsm.State) {
		p.writers, err = writersOf(s.Unsealed())
		if s.UsesTransactions() {
			wait = uploadWaitInTransactions
		}
	})
	if err != nil {
		return Moment{}, err
	}
	// Without this step, a dead writer would keep the others paused for all of pauseMax.
	if _, err := p.atAll(ctx, peerv1.PauseStep_PAUSE_STEP_CHECK, pauseMax); err != nil {
		return Moment{}, err
	}
	metadata, err := p.freeze(ctx)
	ctx = context.WithoutCancel(ctx) // the writers resume at once even if the backup has gone
	if err != nil {
		_, _ = p.atAll(ctx, peerv1.PauseStep_PAUSE_STEP_CANCEL, pauseMax) // a pause that this misses expires
		return Moment{}, err
	}
	last, err := p.atAll(ctx, peerv1.PauseStep_PAUSE_STEP_FINISH, wait)
	return Moment{Metadata: metadata, LastFragments: last}, err
}

// writersOf refuses a chain that is being sealed: only the seal tells how much of it was acknowledged.
func writersOf(unsealed iter.Seq[*fsm.Chain]) (map[writer]bool, error) {
	writers := make(map[writer]bool)
	for chain := range unsealed {
		if chain.State != fsm.ChainOpen {
			return nil, fmt.Errorf("chain %d of node %s is not sealed yet", uint64(chain.Epoch), chain.Node)
		}
		writers[writer{chain.Node, chain.Boot}] = true
	}
	return writers, nil
}

// pause is one attempt.
type pause struct {
	Cluster
	id      uint64
	writers map[writer]bool
}

// freeze pauses the writers, and returns metadata in which no other writer has an unsealed chain.
func (p pause) freeze(ctx context.Context) (*fsm.Frozen, error) {
	ctx, cancel := context.WithTimeout(ctx, pauseMax)
	defer cancel()
	if _, err := p.atAll(ctx, peerv1.PauseStep_PAUSE_STEP_BEGIN, pauseMax); err != nil {
		return nil, err
	}
	metadata, err := p.Meta.Freeze(ctx)
	if err != nil {
		return nil, fmt.Errorf("confirm the metadata: %w", err)
	}
	writers, err := writersOf(metadata.Unsealed())
	if err != nil {
		return nil, err
	}
	for w := range writers {
		if !p.writers[w] {
			return nil, fmt.Errorf("node %s has only just begun to write", w.identity)
		}
	}
	return metadata, nil
}

// atAll takes a step at all writers, and merges their answers.
func (p pause) atAll(ctx context.Context, step peerv1.PauseStep, limit time.Duration) (map[uint64]uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var g errgroup.Group
	var mu sync.Mutex
	last := make(map[uint64]uint64)
	for w := range p.writers {
		g.Go(func() error {
			a, err := p.Call(ctx, &peerv1.PauseWritesRequest{Step: step, Pause: p.id, Identity: w.identity, Boot: w.boot})
			if err != nil {
				return fmt.Errorf("node %s: %w", w.identity, err)
			}
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(last, a.GetLastFragments())
			return nil
		})
	}
	return last, g.Wait()
}

// Pauser pauses the chains of one boot of a node. peerv1.PauseStep describes the steps.
type Pauser interface {
	Self() (identity string, boot uint64)
	Begin(id uint64, limit time.Duration) error
	Finish(ctx context.Context, id uint64) (lastFragments map[uint64]uint64, _ error)
	Cancel(id uint64)
}

// Serve takes one step at a writer.
func Serve(ctx context.Context, p Pauser, q *peerv1.PauseWritesRequest) (_ *peerv1.PauseWritesResponse, err error) {
	if identity, boot := p.Self(); identity != q.GetIdentity() || boot != q.GetBoot() {
		return nil, fmt.Errorf("%w: this is boot %d of node %s, not boot %d of %s", api.ErrUnavailable, boot, identity, q.GetBoot(), q.GetIdentity())
	}
	a := &peerv1.PauseWritesResponse{}
	switch q.GetStep() {
	case peerv1.PauseStep_PAUSE_STEP_CHECK:
	case peerv1.PauseStep_PAUSE_STEP_BEGIN:
		err = p.Begin(q.GetPause(), pauseMax)
	case peerv1.PauseStep_PAUSE_STEP_FINISH:
		a.LastFragments, err = p.Finish(ctx, q.GetPause())
	case peerv1.PauseStep_PAUSE_STEP_CANCEL:
		p.Cancel(q.GetPause())
	default:
		err = fmt.Errorf("%w: this node does not know step %d of a pause", api.ErrInvalid, q.GetStep())
	}
	return a, err
}
