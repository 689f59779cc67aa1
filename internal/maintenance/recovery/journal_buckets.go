package recovery

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
	"github.com/wpd-io/wpd/wal/offline"
)

// A recovery reads and fences only the journal buckets that it is given, and only if they belong to the
// bucket that it recovers. It neither claims nor sweeps them: the next node does.

func (c *Config) hasJournalBuckets() bool { return len(c.JournalBuckets)+len(c.JournalStores) > 0 }

// openJournalBuckets refuses the journal buckets that the recovered node could not use either.
func (r *Recovery) openJournalBuckets(ctx context.Context) error {
	c := r.cfg
	_, isCopy := r.view.(*backup.View)
	c.DryRun = c.DryRun || isCopy // nothing of a backup is in them
	places, err := r.buckets.JournalPlaces(c)
	if err != nil {
		return err
	}
	set := bucketjournal.Open(bucketjournal.Config{Places: places})
	r.journalBuckets = set
	r.closers = append(r.closers, func() error { return set.Close(ctx) })
	if len(places) == 0 {
		return nil
	}
	owner := bucketjournal.Owner{Cluster: r.ClusterID().String(), Bucket: r.store.URL()}
	if isCopy {
		owner.Origin = rand.Text() // as the one that this recovery will give, no member has it
	} else if owner.Origin, err = backup.Origin(ctx, r.store); err != nil {
		return r.buckets.Unusable(r.store, err)
	}
	return set.Check(ctx, owner)
}

// bucketsOf returns the members of a chain whose journals are in buckets, and its writer's nonce. The opening
// comes first, because the metadata may be of another history, with another chain of that epoch.
func (r *Recovery) bucketsOf(x *offline.FoundChain) ([]fragment.JournalBucket, fragment.Nonce) {
	if c, known := r.State().Chain(x.Epoch); known && len(x.JournalBuckets) == 0 {
		return c.JournalBuckets, c.JournalNonce
	}
	return x.JournalBuckets, x.JournalNonce
}

func (r *Recovery) inBuckets(x *offline.FoundChain) bool {
	members, _ := r.bucketsOf(x)
	return len(members) > 0
}

// errLessThanPreview stops a recovery even if it may accept a loss, because the operator has confirmed another result.
var errLessThanPreview = errors.New("the journal buckets that answer now have fewer entries than the preview has shown")

// tailInBuckets is journal.Recover for a chain whose members are buckets. It returns nil if they are not needed
// any more: a node that still runs has sealed the chain, and may have swept them.
func (r *Recovery) tailInBuckets(ctx context.Context, x *offline.FoundChain, readOnly bool) (*journal.Held, error) {
	c := &journal.Cluster{Buckets: r.journalBuckets}
	if readOnly {
		c.Buckets = bucketjournal.Unfenced(r.journalBuckets)
	}
	members, nonce := r.bucketsOf(x)
	held, short := journal.RecoverFromBuckets(ctx, c, x.Epoch, nonce, members)
	switch {
	case readOnly:
		r.previewed[x.Epoch] = held.Last
	case held.Last < r.previewed[x.Epoch] && (short == nil || r.cfg.AcceptJournalLoss):
		short = fmt.Errorf("chain %d: %w: make all of them writable, or leave one out to go on without its entries", uint64(x.Epoch), errLessThanPreview)
	}
	if short == nil {
		return &held, nil
	}
	again, err := r.finder.Find(ctx, []fragment.Epoch{x.Epoch})
	if err != nil {
		return &held, fmt.Errorf("%w; %w", short, err)
	}
	if again[0].Sealed {
		return nil, nil
	}
	return &held, short
}

// originalsBuckets returns the URLs of the journal buckets of a backup's unsealed chains; nil for any other bucket.
func (r *Recovery) originalsBuckets() (urls []string) {
	if _, isCopy := r.view.(*backup.View); !isCopy {
		return nil
	}
	for c := range r.State().Unsealed() {
		for _, b := range c.JournalBuckets {
			urls = append(urls, b.URL)
		}
	}
	slices.Sort(urls)
	return slices.Compact(urls)
}
