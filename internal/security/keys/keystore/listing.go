package keystore

import (
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/internal/security/keys"
)

// A key store keeps the keys of deleted logs and the records of erasures for ever. So what a node does at its start,
// or often, must not list them all.

const (
	// pageNames is how many names a store lists with one request.
	pageNames = 1000
	// probeNames is how many listed names take about as much time and money as the read of one object.
	probeNames = 64
)

// listIDs yields the key ids below a prefix, in order. Other names are not wpd's, such as a file manager's files.
func (o objects) listIDs(ctx context.Context, prefix string) iter.Seq2[keys.ID, error] {
	return func(yield func(keys.ID, error) bool) {
		for key, err := range o.bucket.List(ctx, prefix, "") {
			if err != nil {
				yield(keys.ID{}, o.failure(ctx, err))
				return
			}
			id, err := keys.ParseID(strings.TrimPrefix(key, prefix))
			isID := err == nil && key == prefix+id.String()
			if isID && !yield(id, nil) {
				return
			}
		}
	}
}

// ids returns all key ids below a prefix.
func (o objects) ids(ctx context.Context, prefix string) (map[keys.ID]bool, error) {
	ids := make(map[keys.ID]bool)
	for id, err := range o.listIDs(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		ids[id] = true
	}
	return ids, nil
}

// findIDs returns the wanted ids that are below a prefix, and perhaps others. If the first page shows that a listing
// would cost more, it reads each wanted object instead. cost counts in listed names, also after an error.
func (o objects) findIDs(ctx context.Context, prefix string, wanted []keys.ID) (found map[keys.ID]bool, cost int, _ error) {
	found = make(map[keys.ID]bool)
	probing := false
	for id, err := range o.listIDs(ctx, prefix) {
		if err != nil {
			return nil, len(found), err
		}
		found[id] = true
		probing = len(found) == pageNames && namesAfter(id, pageNames) > float64(probeNames*len(wanted))
		if probing {
			break
		}
	}
	cost = len(found)
	if !probing {
		return found, cost, nil
	}
	return found, cost + probeNames*len(wanted), o.probe(ctx, prefix, wanted, found)
}

// namesAfter estimates how many ids follow the nth of a listing. Ids are random.
func namesAfter(id keys.ID, nth int) float64 {
	share := (float64(binary.BigEndian.Uint64(id[:])) + 1) / math.MaxUint64
	return float64(nth)/share - float64(nth)
}

// probe adds those of the ids to found that are below a prefix.
func (o objects) probe(ctx context.Context, prefix string, ids []keys.ID, found map[keys.ID]bool) error {
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for _, id := range ids {
		g.Go(func() error {
			_, err := o.read(ctx, prefix+id.String())
			if errors.Is(err, errAbsent) {
				return nil
			}
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			found[id] = true
			return nil
		})
	}
	return g.Wait()
}
