package reading

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
)

// A prefix is read from the bucket, which lacks the newest entries of journal logs. So a stream has their writers upload
// them, and catches up only in a round that begins after that. It asks once for each chain, however many logs that has.

// uploadsWait is how long a stream that does not follow waits for the uploads, before it fails to open.
const uploadsWait = 10 * time.Second

var (
	errNoWriter    = errors.New("the chain has no writer, and is not sealed")
	errNotUploaded = errors.New("its writer node has not uploaded them to the bucket in time")
)

// journalChains has the unsealed journal chains with logs under a prefix, and the name of one such log for each.
type journalChains map[fragment.Epoch]string

// journalChains looks at the logs only if a journal chain is in use.
func (st *prefixStream) journalChains() journalChains {
	unsealed, _, _ := st.chainsAfter(true)
	if !slices.ContainsFunc(unsealed, func(c *fsm.Chain) bool { return c.Kind == fsm.KindJournal }) {
		return nil
	}
	found := make(journalChains)
	fsm.ScanLogs(st.s.meta.View, st.scope.Prefix, func(m *fsm.State, l *fsm.Log) bool {
		if _, c, attached := m.Attached(l); attached && c.Kind == fsm.KindJournal && isUnder(st.scope.Prefix, l) {
			found[c.Epoch] = l.Name
		}
		return true
	})
	return found
}

// coverJournals makes the round that catches up cover all that journals had acknowledged at the last sync.
func (st *prefixStream) coverJournals(ctx context.Context) error {
	chains := st.journalChains()
	if len(chains) == 0 {
		return nil
	}
	if st.follow {
		st.startUploads(chains)
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, uploadsWait)
	defer cancel()
	defer context.AfterFunc(st.s.tasks.Context(), cancel)()
	if err := st.s.awaitChainUploads(waiting, chains); err != nil {
		return cmp.Or(st.s.tasks.Err(), ctx.Err(), err)
	}
	return st.sync(ctx)
}

// pendingUploads is a follower's wait for the uploads. It returns entries meanwhile, so that a writer node that has
// failed does not delay the logs of the others.
type pendingUploads struct {
	done <-chan struct{} // nil: nothing is pending
	stop context.CancelFunc
}

func (st *prefixStream) startUploads(chains journalChains) {
	s, prefix := st.s, st.scope.Prefix
	ctx, stop := context.WithCancel(s.tasks.Context())
	done := make(chan struct{})
	st.uploads = pendingUploads{done: done, stop: stop}
	s.tasks.Go(func() {
		late := time.AfterFunc(uploadsWait, func() {
			s.meta.Logger.Warn("a follower of a prefix cannot catch up until its journal logs are uploaded; wpd status may say why they are not", "prefix", prefix)
		})
		defer late.Stop()
		// Without journal buckets, a follower takes the uploaded entries for all, like that of one log.
		if err := s.awaitChainUploads(ctx, chains); err == nil || errs.Has[*noJournalsError](err) {
			close(done)
		}
	})
}

// noteUploads ends the wait if the uploads are done. The caller is between two rounds.
func (st *prefixStream) noteUploads(ctx context.Context) error {
	select {
	case <-st.uploads.done:
	default:
		return nil
	}
	if err := st.sync(ctx); err != nil {
		return err
	}
	st.uploads.end()
	return nil
}

func (u *pendingUploads) pending() bool { return u.done != nil }

func (u *pendingUploads) end() {
	if u.pending() {
		u.stop()
		*u = pendingUploads{}
	}
}

// awaitChainUploads fails with a *noJournalsError, or when ctx ends.
func (s *Service) awaitChainUploads(ctx context.Context, chains journalChains) error {
	if s.meta.ReadOnly && s.cfg.Journals == nil {
		for _, log := range chains {
			return &noJournalsError{log}
		}
	}
	var waits errgroup.Group
	for e, log := range chains {
		waits.Go(func() error {
			if err := s.awaitUploadOrSeal(ctx, e, log); err != nil {
				return fmt.Errorf("%w: log %q may have acknowledged entries that are only in the journals of chain %d (%v); "+
					"see wpd status at the writer node, or follow the prefix to get the entries that are uploaded", api.ErrUnavailable, log, uint64(e), err)
			}
			return nil
		})
	}
	return waits.Wait()
}

// awaitUploadOrSeal waits until the bucket has all that a journal chain had acknowledged at the call.
func (s *Service) awaitUploadOrSeal(ctx context.Context, e fragment.Epoch, log string) error {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() { s.cancelAtSeal(ctx, e, cancel) }) // a writer that hangs never answers

	failure := errNotUploaded
	for n := 0; ; n++ {
		c, exists := s.meta.Chain(e)
		if !exists || c.State == fsm.ChainSealed {
			return nil
		}
		if ctx.Err() != nil {
			return failure
		}
		switch err := s.upload(ctx, c, log); {
		case err == nil:
			return nil
		case ctx.Err() == nil:
			failure = err
		}
		_ = retry.Sleep(ctx, followBackoff.Delay(n)) // a seal also ends ctx, so the loop looks at the chain first
	}
}

func (s *Service) cancelAtSeal(ctx context.Context, e fragment.Epoch, cancel context.CancelFunc) {
	for ctx.Err() == nil {
		changed := s.meta.Changed()
		if c, exists := s.meta.Chain(e); !exists || c.State == fsm.ChainSealed {
			cancel()
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// upload is one attempt of awaitUploadOrSeal.
func (s *Service) upload(ctx context.Context, c *fsm.Chain, log string) error {
	if s.meta.ReadOnly {
		f, err := s.follow(c)
		if err != nil {
			return err
		}
		return f.awaitJournaled(ctx, log, c)
	}
	if c.Node == s.meta.Self.Node {
		return s.chains.Upload(ctx, c.Epoch)
	}
	if s.cfg.Peers == nil || c.State != fsm.ChainOpen {
		return errNoWriter
	}
	if err := s.cfg.Peers.UploadChain(ctx, c.Node, c.Epoch); err != nil {
		return fmt.Errorf("ask node %s to upload them: %w", c.Node, err)
	}
	return nil
}
