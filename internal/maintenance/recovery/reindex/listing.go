package reindex

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
)

// Listing is what the store lists of a chain.
type Listing struct {
	runs    []segment.Run // of the objects between the opening and the seal
	packs   map[fragment.ObjectID]bool
	indexes []string // the keys of compacted indexes
}

// ListFragments is ListObjects for a chain without packs. It saves their listing.
func ListFragments(ctx context.Context, store segment.Store, e fragment.Epoch, end uint64) (Listing, error) {
	listed, err := segment.ListChain(ctx, store, e, 0)
	if err != nil {
		return Listing{}, err
	}
	v := Listing{packs: make(map[fragment.ObjectID]bool)}
	for _, run := range listed.Runs {
		run = segment.Run{From: max(run.From, 1), To: min(run.To, end)}
		if run.From < run.To {
			v.runs = append(v.runs, run)
		}
	}
	return v, nil
}

// ListObjects lists the fragments before number end, the packs and the compacted indexes of a chain.
func ListObjects(ctx context.Context, store segment.Store, e fragment.Epoch, end uint64) (Listing, error) {
	v, err := ListFragments(ctx, store, e, end)
	if err != nil {
		return Listing{}, err
	}
	for key, err := range store.List(ctx, fragment.PackPrefix(e), "") {
		if err != nil {
			return Listing{}, fmt.Errorf("list the packs of chain %d: %w", uint64(e), err)
		}
		switch _, id, err := fragment.ParsePackKey(key); {
		case err != nil:
		case id.N == 0:
			v.indexes = append(v.indexes, key)
		default:
			v.packs[id] = true
		}
	}
	return v, nil
}

// runsFrom returns the runs that end after object n.
func (v Listing) runsFrom(n uint64) []segment.Run {
	return v.runs[sort.Search(len(v.runs), func(i int) bool { return v.runs[i].To > n }):]
}

// firstMissing returns the first object from n on that is not listed.
func (v Listing) firstMissing(n uint64) uint64 {
	if runs := v.runsFrom(n); len(runs) > 0 && runs[0].From <= n {
		return runs[0].To
	}
	return n
}

// Covers reports whether the fragments [from, to) are all listed.
func (v Listing) Covers(from, to uint64) bool { return v.firstMissing(from) >= to }

// Has reports whether a fragment or a pack is listed.
func (v Listing) Has(id fragment.ObjectID) bool {
	if id.Job.IsZero() {
		return v.Covers(id.N, id.N+1)
	}
	return v.packs[id]
}

// fragments returns the listed objects among [from, to).
func (v Listing) fragments(from, to uint64) (ids []fragment.ObjectID) {
	for _, run := range v.runsFrom(from) {
		if run.From >= to {
			break
		}
		for n := max(run.From, from); n < min(run.To, to); n++ {
			ids = append(ids, fragment.ObjectID{N: n})
		}
	}
	return ids
}

// all returns the fragments and then the packs.
func (v Listing) all() []fragment.ObjectID {
	return append(v.fragments(1, noEnd), sortedIDs(v.packs)...)
}

const noEnd = 1<<64 - 1

// lastJob returns the highest Job.Index that an incarnation has used.
func (v Listing) lastJob(incarnation uint64) (last uint64) {
	ids := slices.Collect(maps.Keys(v.packs))
	for _, key := range v.indexes {
		ids = append(ids, fragment.ObjectID{Job: jobOfIndex(key)})
	}
	for _, id := range ids {
		if id.Job.Incarnation == incarnation {
			last = max(last, id.Job.Index)
		}
	}
	return last
}

// jobOfIndex returns the job of a compacted index, and zero for any other.
func jobOfIndex(key string) fragment.Job {
	_, id, err := fragment.ParsePackKey(key)
	if err != nil {
		return fragment.Job{}
	}
	return id.Job
}

func sortedIDs[V any](m map[fragment.ObjectID]V) []fragment.ObjectID {
	return slices.SortedFunc(maps.Keys(m), fragment.ObjectID.Compare)
}
