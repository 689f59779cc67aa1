package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal/api"
)

// journalSweepPause is the pause after a journal could not be deleted.
const journalSweepPause = 10 * time.Second

func (c *Config) validateJournals() error {
	switch size := c.JournalBytes; {
	case c.JournalCopies != 0 && c.JournalCopies != 1 && c.JournalCopies != 3:
		return fmt.Errorf("the number of journal copies is %d, want 3, or 1 for a single node", c.JournalCopies)
	case size != 0 && (size < journal.MaxBytesMin || size > journal.MaxBytesMax):
		return fmt.Errorf("JournalBytes is %d, want 128 MiB to 4 GiB, or 0 for the default", size)
	case c.JournalDir != "" && c.DataDir == "":
		return errors.New("a journal directory needs a data directory: journals are of no use without the node's own state")
	case localdisk.Inside(c.JournalDir, c.bucketDir()):
		return fmt.Errorf("journal directory %s is inside the bucket %s, where its files would be taken for objects: choose one outside", c.JournalDir, c.bucketDir())
	}
	return nil
}

// localJournals are the journals on this node's disk. The metadata decide which of them may be
// opened, and which are deleted. Node.openJournals sets member, logger and store.
type localJournals struct {
	member *cluster.Member
	logger *slog.Logger
	store  *journal.Store // nil on a read-only instance; without files on a stateless node
	opened chan struct{}  // closed once store can serve other nodes

	buckets *journalBuckets
}

// openJournals opens the node's journals. Other nodes can use them from then on, because
// after a power loss each node needs the others' journals to open its logs.
func (n *Node) openJournals() (*journal.Cluster, error) {
	c, me := &n.cfg, n.member.Identity()
	n.journals.member = n.member
	n.journals.logger = c.Logger
	o := journal.Options{
		Dir: journal.Dir(c.JournalDir, c.DataDir, me), Registry: cluster.JournalRegistry(n.member), Admit: n.journals.admit,
		MaxBytes: c.JournalBytes, Logger: c.Logger, NoSync: c.NoSync, Write: c.Write,
	}
	if c.JournalWrite != nil {
		o.Write = c.JournalWrite
	}
	// Other nodes' records arrive whatever this disk has left. Raft's store must never be the one to find it full.
	o.Spare = func() int64 { return c.spare(o.Dir, c.minFree()/2) }
	if c.DataDir == "" {
		o.Dir, o.NoSync = filepath.Join(os.TempDir(), "wpd-journal-"+rand.Text()), true
		n.closers = append(n.closers, func(context.Context) error { return os.RemoveAll(o.Dir) })
	}
	store, err := journal.Open(o)
	if err != nil {
		return nil, err
	}
	if c.JournalDir != "" {
		if err = store.MakeDir(); err == nil {
			err = n.lockJournals(o.Dir)
		}
		if err != nil {
			return nil, fmt.Errorf("journal directory %s cannot be used: %w", c.JournalDir, errors.Join(err, store.Close()))
		}
	}
	if c.JournalCopies == 1 && n.peers != nil {
		c.Logger.Warn("this cluster node keeps one journal copy: if it stops, its journal logs wait for it to return")
	}
	sweeping, stop := context.WithCancel(context.Background())
	n.wg.Go(func() { n.journals.sweep(sweeping, store) })
	n.closers = append(n.closers, func(context.Context) error {
		stop()
		return store.Close()
	})
	n.journals.store = store
	close(n.journals.opened)
	member := func(identity string) journal.Member {
		switch {
		case identity == me:
			return store
		case n.peers == nil:
			return journal.Absent(fmt.Errorf("node %s cannot be reached: this node runs without a cluster", identity))
		}
		return n.peers.client.Journals(identity, n.peers.find)
	}
	journals := &journal.Cluster{
		Store: store, Copies: cmp.Or(c.JournalCopies, 3), Member: member, Running: n.answersRaft, Headroom: n.reserve.LastHeadroom,
		Verdicts: func() map[string]health.Verdict { return cluster.Verdicts(n.member) },
	}
	return journals, n.register(store.Collectors()...)
}

// await returns the node's journals once they are open.
func (j *localJournals) await(ctx context.Context) (journal.Member, error) {
	select {
	case <-j.opened:
		return j.store, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: the node's journals are not open yet: %w", api.ErrUnavailable, ctx.Err())
	}
}

// chainState returns 0 for a chain that this node does not know.
func chainState(m *cluster.Member, epoch fragment.Epoch) (state fsm.ChainState) {
	m.View(func(s *fsm.State) {
		if c, ok := s.Chain(epoch); ok {
			state = c.State
		}
	})
	return state
}

// admit is journal.Options.Admit.
func (j *localJournals) admit(ctx context.Context, epoch fragment.Epoch) error {
	if err := j.member.Confirm(ctx); err != nil {
		return err
	}
	switch state := chainState(j.member, epoch); state {
	case fsm.ChainOpen:
		return nil
	case 0:
		return fmt.Errorf("%w: there is no chain %d", journal.ErrFenced, uint64(epoch))
	default:
		return fmt.Errorf("%w: chain %d is %s", journal.ErrFenced, uint64(epoch), state)
	}
}

// sweep deletes the journals of sealed chains until ctx ends.
func (j *localJournals) sweep(ctx context.Context, store *journal.Store) {
	for {
		changed := j.member.Changed()
		var failed error
		for _, epoch := range store.Epochs() {
			if chainState(j.member, epoch) == fsm.ChainSealed {
				failed = errors.Join(failed, store.Delete(ctx, epoch))
			}
		}
		if failed != nil && ctx.Err() == nil {
			j.logger.Warn("the journal of a sealed chain could not be deleted; retrying", "err", failed)
			if retry.Sleep(ctx, journalSweepPause) == nil {
				continue
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
