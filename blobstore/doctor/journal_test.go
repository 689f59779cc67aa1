package doctor_test

import (
	"context"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// backwardPages lists in descending order, a page at a time. With byOffset it continues at a position and not
// behind a key, so it skips a key when one of an earlier page is deleted.
type backwardPages struct {
	blobstore.Raw
	byOffset bool
}

func (s backwardPages) List(ctx context.Context, prefix, _ string) iter.Seq2[string, error] {
	const page = 8
	return func(yield func(string, error) bool) {
		for offset, last := 0, "\xff"; ; offset += page {
			var keys []string
			for key, err := range s.Raw.List(ctx, prefix, "") {
				if err != nil {
					yield("", err)
					return
				}
				if key != "" && (s.byOffset || key < last) {
					keys = append(keys, key)
				}
			}
			slices.Reverse(keys)
			if s.byOffset {
				keys = keys[min(offset, len(keys)):]
			}
			for _, last = range keys[:min(page, len(keys))] {
				if !yield(last, nil) {
					return
				}
			}
			if len(keys) <= page {
				return
			}
		}
	}
}

func TestJournalBucketNeedsWholeListingsInAnyOrder(t *testing.T) {
	for byOffset, want := range map[bool]map[string]doctor.Verdict{false: {}, true: {"list-race": doctor.Broken}} {
		bubble.Test(t, func(t *testing.T) {
			store := backwardPages{cloudmodel.New(blobtest.NewMem(), cloudmodel.Zonal(true), 1), byOffset}
			b := blobstore.New(store, blobstore.Options{})
			o := doctor.SmallLarge(short())
			o.Keys = 400
			o.SpeedTime = time.Second
			r, err := doctor.ExamineJournal(t.Context(), bucketjournal.WithSortedListings(b), o)
			require.NoError(t, err)
			requireVerdicts(t, r, want)
			require.InDelta(t, 6500, r.Speeds[0].P50, 1000)
			require.NoError(t, b.Close())
		})
	}
}
