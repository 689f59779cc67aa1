package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
)

// partJournal and a number are a journal bucket's part of the prefix. So a key tells which store it is in.
const partJournal = "journal-"

// place is the run's prefix in one store.
type place struct {
	localDir string // if the store is a directory
	bucket   *blobstore.Bucket
	ledger   *ledger
}

// planJournals gives each journal bucket a place with a ledger of its own, and opens none.
func (r *run) planJournals() {
	for i, url := range r.JournalBuckets {
		if r.model {
			url = connect.FileURL(r.dir)
		}
		prefix := fmt.Sprintf("%s%s%d/", r.Prefix, partJournal, i+1)
		l := newLedger(proofOptions{Bucket: url, Prefix: prefix}.WholePrefix(), r.Limits.beforeCleanup(), r.stop)
		l.unsorted = true
		r.journalURLs = append(r.journalURLs, bucketurl.Below(url, prefix))
		r.journals = append(r.journals, &place{localDir: bucketurl.Dir(bucketurl.Below(url, r.Prefix)), ledger: l})
	}
}

// reachJournals opens the journal buckets, and is reach for each. A node would do without one that does not work.
func (r *run) reachJournals(ctx context.Context) error {
	for i, p := range r.journals {
		b, err := drivers.Open(ctx, r.journalURLs[i], blobstore.Options{HedgePercent: -1})
		if err == nil {
			p.bucket = bucketjournal.WithSortedListings(b)
			err = p.reach(ctx)
		}
		if err != nil {
			return fmt.Errorf("journal bucket %d: %w", i+1, err)
		}
	}
	return nil
}

// opened returns the places that have a bucket.
func (r *run) opened() (all []*place) {
	for _, p := range append([]*place{&r.place}, r.journals...) {
		if p.bucket != nil {
			all = append(all, p)
		}
	}
	return all
}

func (r *run) closeBuckets() (err error) {
	for _, p := range r.opened() {
		err = errors.Join(err, p.bucket.Close())
	}
	return err
}

// ledgerOf returns the ledger of the store that a key is in.
func (r *run) ledgerOf(key string) *ledger {
	for _, p := range r.journals {
		if strings.HasPrefix(key, p.ledger.prefix) {
			return p.ledger
		}
	}
	return r.ledger
}

// begin and end make a run a recorder.
func (r *run) begin(q request) (moment, error) { return r.ledgerOf(q.Key).begin(q) }
func (r *run) end(a answer)                    { r.ledgerOf(a.Request.Key).end(a) }

// fillJournals puts the journal buckets' requests into the result. It returns the first contradiction, or nil.
func (r *run) fillJournals() (first *brokenError) {
	for i, p := range r.journals {
		own := newResult()
		broken := p.ledger.fill(own)
		if broken != nil && first == nil {
			first = broken
		}
		r.result.JournalRequests = append(r.result.JournalRequests, own.Requests)
		r.result.Times[figureJournalCreate(i)] = own.Times[string(kindCreate)]
		for what, count := range own.Failures {
			r.result.Failures[fmt.Sprintf("journal bucket %d: %s", i+1, what)] = count
		}
	}
	return first
}

func figureJournalCreate(i int) string { return fmt.Sprintf("journal bucket %d: create", i+1) }

// awaitJournals waits until a log with durability journal is acknowledged from its journals. A fault would
// otherwise not test them.
func (l *load) awaitJournals(ctx context.Context) error {
	if l.config.Durability != wpd.DurabilityJournal {
		return nil
	}
	return persist(ctx, func() error {
		info, err := l.log.KnownInfo(ctx)
		if err == nil && info.Fallback {
			err = fmt.Errorf("%w: the log is acknowledged from the bucket, because too few journal buckets work", wpd.ErrUnavailable)
		}
		return err
	})
}
