package doctor

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore"
)

const (
	// churners is how many goroutines create and delete keys during the race of listings.
	churners = 8
	// churnWindow is how many keys each of them keeps, so that a listing's earlier pages lose keys.
	churnWindow = 4
	// racedListingsMax bounds the listings of that race.
	racedListingsMax = 100
)

// ExamineJournal is Examine for a journal bucket, which need not sort its listings: the caller passes the view that
// a node uses. It also races listings against creates and deletes, and measures only small creates, one at a time.
func ExamineJournal(ctx context.Context, bucket *blobstore.Bucket, opts Options) (*Report, error) {
	opts.journal = true
	return Examine(ctx, bucket, opts)
}

// listRace lists a folder again and again while some of its keys come and go. A sealer relies on finding the others.
func (x *exam) listRace(ctx context.Context) (string, error) {
	steady := make([]string, x.opts.Keys)
	for i := range steady {
		steady[i] = x.key("list-race/%06d", i)
	}
	churn := make([]string, max(len(steady)/2, 2*churners*churnWindow))
	for i := range churn {
		const stride = 7919 // a prime, which spreads them among the steady keys
		churn[i] = x.key("list-race/%06d-%d", i*stride%len(steady), i)
	}
	x.progress("create objects to list", 0, len(steady))
	if err := each(ctx, steady, func(ctx context.Context, key string) error { return x.create(ctx, key, 1) }); err != nil {
		return "", err
	}
	x.progress("list while objects come and go", 0, 0)
	g, ctx := errgroup.WithContext(ctx)
	var unfinished atomic.Int64
	unfinished.Store(int64(len(churn)))
	for keys := range slices.Chunk(churn, len(churn)/churners) {
		g.Go(func() error {
			defer unfinished.Add(-int64(len(keys)))
			return x.churn(ctx, keys)
		})
	}
	listings := 0
	g.Go(func() error {
		for more := true; more && listings < racedListingsMax; more = unfinished.Load() > 0 {
			if err := x.listsAll(ctx, x.prefix+"list-race/", steady); err != nil {
				return err
			}
			listings++
		}
		return nil
	})
	if err := g.Wait(); err != nil {
		return "", err
	}
	return fmt.Sprintf("%d keys in each listing, of %d, while %d others were created and deleted", len(steady), listings, len(churn)), nil
}

// churn creates keys in turn, and deletes each a few creates later.
func (x *exam) churn(ctx context.Context, keys []string) error {
	for i, key := range keys {
		if err := x.create(ctx, key, 1); err != nil {
			return err
		}
		if i < churnWindow {
			continue
		}
		if err := x.bucket.Delete(ctx, keys[i-churnWindow]); err != nil {
			return err
		}
	}
	return nil
}

// listsAll checks that one listing of a folder has each of keys.
func (x *exam) listsAll(ctx context.Context, folder string, keys []string) error {
	got, err := x.list(ctx, folder, "")
	if err != nil {
		return err
	}
	slices.Sort(got)
	for _, key := range keys {
		if _, found := slices.BinarySearch(got, key); !found {
			return brokenf("%s is not listed, although it was there throughout", key)
		}
	}
	return nil
}

// journalSpeed measures creates as a journal sends them. Like speeds, it is silent about a failure.
func (x *exam) journalSpeed(ctx context.Context) {
	if x.opts.SpeedTime < 0 {
		return
	}
	x.progress("measure small creates", 0, 0)
	r := run{smallBytes, 1, 1000}
	limit := NewRawLimit(x.bucket, x.prefix+"speed/", 0) // the final cleanup removes its objects
	put, err := limit.Run(ctx, RawRun{ObjectBytes: r.bytes, Concurrency: r.concurrency, Objects: r.objectsMax, ObjectsMin: 2, For: x.opts.SpeedTime})
	if err == nil {
		x.report.SmallCreates = slices.Clone(put.Creates)
		x.report.Speeds = []Speed{speedOf("put", r, put.Creates, put.Took)}
	}
}
