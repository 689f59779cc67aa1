package offline

import (
	"context"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// metadata is what a checkpoint, or a node, knows of chains and logs. It never changes.
// The zero value knows nothing, so that every chain and log counts as newer.
type metadata struct {
	id                checkpoint.ID
	state             *fsm.State // nil if it is a node's, which changes
	chains            map[fragment.Epoch]*fsm.Chain
	logs              map[fragment.LogID]*fsm.Log
	extents           map[fragment.Attachment]fsm.Extent
	forks             map[fragment.Attachment][]fsm.Use // what forks and the trash need of each
	sharedChains      []fragment.Epoch                  // that hold shared extents
	highestLog        fragment.LogID
	highestAttachment fragment.Attachment
	collection        fsm.Collection
	view              func(func(*fsm.State)) // see inState

	trashed         []*fsm.Log
	trashedBases    map[fragment.LogID]*fsm.Log // the user of each base that only the trash needs
	trashedWithKeys []*fsm.Log
}

// metadataOf copies what it needs, so s may change afterwards. The caller must then replace view.
func metadataOf(s *fsm.State) metadata {
	m := metadata{
		id: checkpoint.Of(s), highestLog: s.HighestLog(), highestAttachment: s.HighestAttachment(), collection: s.Collection(),
		chains:  make(map[fragment.Epoch]*fsm.Chain),
		logs:    make(map[fragment.LogID]*fsm.Log),
		extents: make(map[fragment.Attachment]fsm.Extent),
		forks:   make(map[fragment.Attachment][]fsm.Use),
	}
	for c := range s.Chains() {
		m.chains[c.Epoch] = c
	}
	for l := range s.Logs("") {
		l = l.Unpacked() // Log.Metadata hands it out
		m.logs[l.ID] = l
		for _, x := range l.Extents {
			m.extents[x.Attachment] = x
		}
		for _, x := range l.Shared() {
			if m.forks[x.Attachment] == nil {
				m.sharedChains = append(m.sharedChains, x.Epoch)
			}
			m.forks[x.Attachment] = append(m.forks[x.Attachment], fsm.Use{Log: l, Range: fsm.Range{From: max(x.First, l.First), To: x.End}})
		}
	}
	m.noteTrash(s)
	m.view = func(f func(*fsm.State)) { f(s) }
	return m
}

// nothingNeeded is the floor of a deleted log, and of an extent that was dropped.
const nothingNeeded = fragment.LSN(math.MaxUint64)

// floor returns the lowest LSN that a log itself still needs of what it stored under an attachment.
func (m *metadata) floor(log fragment.LogID, a fragment.Attachment) fragment.LSN {
	l := m.logs[log]
	if l == nil && log > m.highestLog {
		return 1
	}
	if _, named := m.extents[a]; l == nil || !named && a <= m.highestAttachment {
		return nothingNeeded
	}
	return l.First
}

// liveEpochs adds to the listed chains those that must have objects, and drops the retired
// ones. The chain of every extent is in the result. A chain that was only granted may have
// no object yet.
func (m *metadata) liveEpochs(listed []fragment.Epoch) []fragment.Epoch {
	for e, c := range m.chains {
		if (&chain{meta: c}).knownDurable() > 0 {
			listed = append(listed, e)
		}
	}
	listed = append(slices.DeleteFunc(listed, m.retired), m.sharedChains...)
	for _, x := range m.extents {
		listed = append(listed, x.Epoch)
	}
	slices.Sort(listed)
	return slices.Compact(listed)
}

func (m *metadata) retired(e fragment.Epoch) bool { return m.chains[e] != nil && m.chains[e].Retired }

// mayGrow reports whether the metadata lack a chain's seal.
func (m *metadata) mayGrow(e fragment.Epoch) bool {
	return m.chains[e] == nil || m.chains[e].State != fsm.ChainSealed
}

// checkFresh is the staleness check for what was seen so far. Errors: checkpoint.ErrStale; the store's.
func (b *Bucket) checkFresh(ctx context.Context) error {
	return checkpoint.CheckFresh(ctx, b.store, b.meta.id)
}

// listChain lists the objects of a chain that count according to b.meta: its opening, and those after its last
// compacted cut. The chain must not be retired.
func (b *Bucket) listChain(ctx context.Context, e fragment.Epoch) (*chain, error) {
	c := &chain{epoch: e, meta: b.meta.chains[e], listedBy: b.meta.id}
	if c.meta != nil {
		for i, cut := range c.meta.Cuts {
			if cut.Compacted() {
				c.start, c.cuts = cut.To, c.meta.Cuts[:i+1]
			}
		}
	}
	return c, c.list(ctx, b.store)
}

// listingsAtOnce bounds the chains that are listed at the same time.
const listingsAtOnce = 32

// listChains is listChain for several chains, in any order. The results are in the order of epochs.
func (b *Bucket) listChains(ctx context.Context, epochs []fragment.Epoch) ([]*chain, error) {
	chains := make([]*chain, len(epochs))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(listingsAtOnce)
	for i, e := range epochs {
		g.Go(func() (err error) {
			chains[i], err = b.listChain(ctx, e)
			return err
		})
	}
	return chains, g.Wait()
}

// sealAt returns the position of the chain's seal according to the metadata, or 0.
func (c *chain) sealAt() uint64 {
	if c.meta == nil {
		return 0
	}
	return c.meta.Seal.At
}

// knownDurable is the highest object that the metadata know to have been durable.
func (c *chain) knownDurable() uint64 {
	switch m := c.meta; {
	case m == nil:
		return 0
	case m.State == fsm.ChainSealed:
		return m.Seal.At
	case len(m.Cuts) > 0:
		return max(m.DurableHint, m.Cuts[len(m.Cuts)-1].To-1)
	}
	return c.meta.DurableHint
}

// compactedIndex reads the rows and ends of a compacted cut from either copy.
func (b *Bucket) compactedIndex(ctx context.Context, cut fragment.Cut) (*fragment.Index, error) {
	x, _, err := indexstore.ReadRows(ctx, b.store, cut.Index)
	return x, err
}

// compactedStates is compactedIndex with the logs' transactions, which a split index has in its state parts. If only
// those parts are lost, a read reports the entries that it cannot decide.
func (b *Bucket) compactedStates(ctx context.Context, cut fragment.Cut) (*fragment.Index, error) {
	stored, err := indexstore.Open(ctx, b.store, cut.Index)
	if err != nil {
		return nil, err
	}
	if b.forReading {
		if x, err := stored.Read(ctx, b.store); !errs.Damaged(err) {
			return x, err
		}
	}
	return stored.ReadRows(ctx, b.store)
}
