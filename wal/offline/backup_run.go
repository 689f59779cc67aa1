package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/visibility"
)

const (
	// indexCacheBytes bounds the decoded indexes that a Run keeps.
	indexCacheBytes = 24 << 20
	// lookupsAtOnce is how many logs are looked up in the indexes at a time.
	lookupsAtOnce = 64
)

// RunConfig describes a run of a backup.
type RunConfig struct {
	Store    segment.Store // shows the objects of the run, and none of a later one
	Metadata *fsm.State    // of the run
	// Tails has, for each chain that the run holds without its seal, the first object that does not belong to the run.
	Tails map[fragment.Epoch]uint64
	// Check returns an error if the run has left the copy. It is called after an object was found missing or
	// damaged, and before that counts as a loss.
	Check func(context.Context) error
	Keys  keys.Store // for encrypted logs; may be nil
}

// Run reads the logs of one run of a backup. Its requests follow the logs that it reads, and not the size of the backup. It
// reads many logs at once: the slices that they have side by side in an object cost one request. Safe for concurrent use.
type Run struct {
	Reader
	cfg     RunConfig
	indexes *segment.Reader
	slices  *segment.Reader // it has no cache, because each slice is read once
	chains  map[fragment.Epoch]*runChain
}

// runChain is the part of a chain that belongs to the run.
type runChain struct {
	meta *fsm.Chain
	turn chan struct{} // held while the following are found
	view *segment.View // nil until the chain is first needed
	lost string        // the key of the first object behind the last cut that cannot be read; "": there is none
}

// OpenRun returns a reader of a run. It makes no request. Close must follow.
func OpenRun(c RunConfig) *Run {
	c.Keys = cmp.Or(c.Keys, keys.None)
	r := &Run{
		cfg:     c,
		indexes: segment.NewReader(c.Store, segment.NewCache(indexCacheBytes), nil),
		slices:  segment.NewReader(c.Store, nil, nil),
		chains:  make(map[fragment.Epoch]*runChain),
	}
	r.Reader = Reader{
		scan: r.scanWithin(semaphore.NewWeighted(aheadBytes)),
		scanAhead: func(ctx context.Context, ranges []LogRange, visit func(int, LogPart) error) error {
			return r.scanWithin(semaphore.NewWeighted(aheadBytes))(ctx, ranges, visit)
		},
		keys:   batchKeys{Store: c.Keys},
		copies: copies.NewReader(c.Store, c.Metadata.Cluster().ID, c.Metadata),
		check:  c.Check,
	}
	for meta := range c.Metadata.Chains() {
		if !meta.Retired {
			r.chains[meta.Epoch] = &runChain{meta: meta, turn: make(chan struct{}, 1)}
		}
	}
	return r
}

// Close waits for the requests that are under way.
func (r *Run) Close() {
	r.indexes.Close()
	r.slices.Close()
}

// Metadata returns the metadata of the run.
func (r *Run) Metadata() *fsm.State { return r.cfg.Metadata }

var errChainNotInRun = fmt.Errorf("the backup lacks the chain that held these entries: %w", fs.ErrNotExist)

// chain returns a chain with its view. Errors: errChainNotInRun; those of RunConfig.Check; the store's.
func (r *Run) chain(ctx context.Context, e fragment.Epoch) (*runChain, error) {
	c := r.chains[e]
	if c == nil {
		return nil, errChainNotInRun
	}
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if c.view != nil {
		return c, nil
	}
	view := &segment.View{
		Chain:    chainmeta.Chain(r.cfg.Metadata.Cluster().ID, c.meta),
		Cuts:     c.meta.Cuts,
		Sealed:   chainmeta.Sealed(c.meta),
		Attached: func() []segment.Stay { return chainmeta.Attachments(r.cfg.Metadata, e) },
		Fresh:    r.cfg.Check,
	}
	if view.Sealed == nil {
		if err := r.walkTail(ctx, c, view); err != nil {
			return nil, err
		}
	}
	c.view = view
	return c, nil
}

// walkTail finds the slices behind the last cut of an unsealed chain.
func (r *Run) walkTail(ctx context.Context, c *runChain, view *segment.View) error {
	tail := segment.NewFollower(view.Chain, view.Cuts, segment.FollowerOptions{})
	view.Open = tail
	end := r.cfg.Tails[c.meta.Epoch]
	if tail.Durable()+1 >= end {
		return nil
	}
	if err := tail.Walk(ctx, r.cfg.Store, segment.WalkOptions{}); err != nil && !errs.Damaged(err) {
		return err
	}
	if next := tail.Durable() + 1; next < end {
		c.lost = fragment.ChainKey(c.meta.Epoch, next)
		return r.cfg.Check(ctx)
	}
	return nil
}

// RunLog is a log as the run has it.
type RunLog struct {
	*fsm.Log
	End fragment.LSN // the LSN after the last one that is known
	// LostEnd is nil unless the log may have had entries from End on, in objects that are lost.
	LostEnd *api.DataLossError
	// State has its producers and its stream as of End, or earlier with a LostEnd.
	State fragment.LogState
	// ProducersLost says that State lacks them, because only lost objects had them.
	ProducersLost bool

	txns      *fragment.TxnState
	committed []fragment.LSN // the first LSNs of the open transactions that Commit has named
}

// Unmarked returns the log's transactions that have no marker in the run. Read leaves their entries out, unless they are
// passed to Commit.
func (l *RunLog) Unmarked() []fragment.OpenTxn { return l.txns.AllOpen() }

// Commit makes Read show the entries of one of the Unmarked transactions. It must precede Read.
func (l *RunLog) Commit(o fragment.OpenTxn) { l.committed = append(l.committed, o.First) }

// Read asks for the log's LSNs from one on, which is at least its Start. take gets parts that leave no LSN out, up to End.
func (l *RunLog) Read(from fragment.LSN, take func(LogPart) error) Read {
	return Read{
		LogRange: LogRange{Log: l.ID, From: from, To: l.End}, Name: l.Name, Base: l.Base, Fork: l.Fork, Txns: l.txns,
		Take: take,
		TakeOpen: func(p LogPart) error {
			if !slices.Contains(l.committed, p.Batch.Txn()) {
				p.Part = p.Skipped()
			}
			return take(p)
		},
	}
}

// Describe finds where logs of the run's metadata end. The results are in the same order.
func (r *Run) Describe(ctx context.Context, logs ...*fsm.Log) ([]*RunLog, error) {
	described := make([]*RunLog, len(logs))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(lookupsAtOnce)
	for i, l := range logs {
		g.Go(func() (err error) {
			if described[i], err = r.describe(ctx, l); err != nil {
				return fmt.Errorf("find the end of log %s in the backup: %w", l.Name, err)
			}
			return nil
		})
	}
	return described, g.Wait()
}

var errUnknownEndInRun = errors.New("the log's newest objects cannot be read, and it is unknown how many entries they held")

// describe takes the log's state from the last chain that holds anything of it.
func (r *Run) describe(ctx context.Context, meta *fsm.Log) (*RunLog, error) {
	last, _ := meta.Last()
	l := &RunLog{Log: meta, End: max(meta.OwnFirst(), last.First, last.End)}
	lostObject := ""
	for _, x := range slices.Backward(meta.AllExtents()) {
		end, found, lost, err := r.endOn(ctx, x.Epoch, meta.ID)
		if err != nil {
			return nil, err
		}
		lostObject = cmp.Or(lostObject, lost)
		if found && end.Attachment == x.Attachment {
			l.End = max(l.End, end.End)
			l.State = end.LogState
			l.ProducersLost = end.ProducersLost
			l.txns = end.Txns
			break
		}
	}
	if lostObject != "" {
		l.LostEnd = &api.DataLossError{Log: meta.ID, From: l.End, To: l.End + visibility.LostUnknown, Object: lostObject, Err: errUnknownEndInRun}
	}
	return l, nil
}

// endOn returns the state of a log at the end of a chain. lost is an object that may have had later entries, or "".
func (r *Run) endOn(ctx context.Context, e fragment.Epoch, log fragment.LogID) (end copies.End, found bool, lost string, _ error) {
	c, err := r.chain(ctx, e)
	if err == nil {
		lost = c.lost
		end.LogState, found, err = r.indexes.State(ctx, *c.view, log)
	}
	if errs.Damaged(err) {
		lost = cmp.Or(lost, objectOf(err, e))
		err = r.cfg.Check(ctx)
	}
	if err != nil || lost == "" {
		return end, found, lost, err
	}
	rebuilt, known, err := r.copies.End(ctx, e, log)
	if err != nil || !known {
		return end, found, lost, err
	}
	if !rebuilt.Unproven {
		lost = ""
	}
	return rebuilt, true, lost, nil
}

// objectOf returns the object that an error about a chain blames, or else the chain's prefix.
func objectOf(damage error, e fragment.Epoch) string {
	if corrupt, ok := errors.AsType[*fragment.CorruptError](damage); ok && corrupt.Object != "" {
		return corrupt.Object
	}
	return fragment.ChainPrefix(e)
}

// CheckKeys returns an error unless the key store has all keys that the logs need.
func (r *Run) CheckKeys(ctx context.Context, logs []*RunLog) error {
	checked := make(map[fragment.KeyID]bool)
	for _, l := range logs {
		for _, id := range l.Keys() {
			if checked[id] {
				continue
			}
			checked[id] = true
			if _, err := r.cfg.Keys.Key(ctx, keys.ID(id)); err != nil {
				return fmt.Errorf("log %s is encrypted, and needs key %s: %w", l.Name, id, err)
			}
		}
	}
	return nil
}
