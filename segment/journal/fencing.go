package journal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// FenceStall is how long Cluster.Recover waits for a member that makes no progress. A member
// that does may take any time, because the time grows with the journal.
const FenceStall = 15 * time.Second

// ErrStalled means that a member has made no progress for FenceStall.
var ErrStalled = fmt.Errorf("no answer for %v", FenceStall)

// Progress is told whenever Member.Fence has read or received a part of the journal. It may be nil.
type Progress func()

// Report calls p, unless it is nil.
func (p Progress) Report() {
	if p != nil {
		p()
	}
}

type progressReader struct {
	r        io.ReaderAt
	progress Progress
}

func (p progressReader) ReadAt(b []byte, offset int64) (int, error) {
	defer p.progress.Report()
	return p.r.ReadAt(b, offset)
}

// fencedMember keeps a member's intact answer, which cannot change, and gives up on a member
// that stalls.
type fencedMember struct {
	Member
	intact atomic.Pointer[Held]
}

// WithStallLimit returns a member whose Fence fails with ErrStalled when m makes no progress.
func WithStallLimit(m Member) Member { return &fencedMember{Member: m} }

func (m *fencedMember) Fence(ctx context.Context, epoch fragment.Epoch, progress Progress) (Held, error) {
	if held := m.intact.Load(); held != nil {
		return *held, nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(FenceStall, func() { cancel(ErrStalled) })
	defer stall.Stop()
	held, err := fenceOrGiveUp(ctx, m.Member, epoch, func() {
		stall.Reset(FenceStall)
		progress.Report()
	})
	switch {
	case err == nil && held.Intact:
		m.intact.Store(&held)
	case err != nil && errors.Is(context.Cause(ctx), ErrStalled) && !errors.Is(err, ErrStalled):
		err = fmt.Errorf("%w: %w", ErrStalled, err)
	}
	return held, err
}

// fenceOrGiveUp is Member.Fence, but returns when ctx ends even if the member is this node's store
// and its disk hangs. That leaves at most one goroutine for each journal, since others wait for its lock.
func fenceOrGiveUp(ctx context.Context, m Member, epoch fragment.Epoch, progress Progress) (Held, error) {
	type answer struct {
		held Held
		err  error
	}
	answered := make(chan answer, 1)
	go func() {
		held, err := m.Fence(ctx, epoch, progress)
		answered <- answer{held, err}
	}()
	select {
	case a := <-answered:
		return a.held, a.err
	case <-ctx.Done():
		return Held{}, context.Cause(ctx)
	}
}

// Recover is the function Recover for a sealer that may try many times. A journal that has
// arrived intact is not fetched again, and stays in memory until Forget.
func (c *Cluster) Recover(ctx context.Context, epoch fragment.Epoch, identities []string) (Held, error) {
	return Recover(ctx, epoch, c.fencingMembers(epoch, func() []Member { return c.Members(identities) }))
}

// fencingMembers returns the members of a chain that keep their answers. It calls all for the first attempt.
func (c *Cluster) fencingMembers(epoch fragment.Epoch, all func() []Member) []Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	members := c.fencing[epoch]
	if members == nil {
		for _, m := range all() {
			members = append(members, &fencedMember{Member: m})
		}
		if c.fencing == nil {
			c.fencing = make(map[fragment.Epoch][]Member)
		}
		c.fencing[epoch] = members
	}
	return members
}

// Forget drops what Recover has kept of the chains that are sealed.
func (c *Cluster) Forget(sealed func(fragment.Epoch) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.fencing, func(epoch fragment.Epoch, _ []Member) bool { return sealed(epoch) })
}

// CheckGone takes an error of Recover. It returns an error, which wraps the *TooFewError, if a
// member that gave no answer still runs. Giving up its journal would destroy entries that exist.
// identities is empty if the members are buckets.
func (c *Cluster) CheckGone(identities []string, err error) error {
	short, ok := errors.AsType[*TooFewError](err)
	if !ok || c.Running == nil || len(identities) == 0 {
		return nil
	}
	if errors.Is(errors.Join(short.Problems...), errMountedLate) {
		return fmt.Errorf("a journal that exists is not given up: %w", short)
	}
	found := make([]string, len(identities))
	var wg sync.WaitGroup
	for i, problem := range short.Problems {
		if problem == nil || errors.Is(problem, ErrDamaged) {
			continue
		}
		wg.Go(func() {
			if addr, ok := c.Running(identities[i]); ok {
				found[i] = fmt.Sprintf("node %s answers Raft, but its journal did not come from its gRPC address %q; ", identities[i], addr)
			}
		})
	}
	wg.Wait()
	if text := strings.Join(found, ""); text != "" {
		return fmt.Errorf("%sthe journal of a running node is not given up: check that the other nodes reach that port (%w)", text, short)
	}
	return nil
}
