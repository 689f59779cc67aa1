package blobstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"

	"golang.org/x/sync/errgroup"
)

// orderKeys is how many objects the check of the order creates. A random order of them is sorted once in 40,320
// times.
const orderKeys = 8

// ordered is the key of the ith object of the check of the order. Those keys follow the races'.
func (p *probe) ordered(i int) string { return p.raced(probeRaces + i) }

func (p *probe) orderedKeys() (keys []string) {
	for i := range orderKeys {
		keys = append(keys, p.ordered(i))
	}
	return keys
}

// order checks that listings are sorted. A node on a store that does not sort them would take entries, and then
// fail to start again. It takes the time of two requests, and writes each key once.
func (p *probe) order(ctx context.Context) error {
	unlisted := make(map[string]bool, orderKeys)
	var creates errgroup.Group
	for _, i := range rand.Perm(orderKeys) { // a store may list in the order of creation
		key := p.ordered(i)
		unlisted[key] = true
		creates.Go(func() error {
			// fs.ErrExist means that an earlier attempt succeeded and lost its response.
			if err := p.createBounded(ctx, key, []byte(key)); !errors.Is(err, fs.ErrExist) {
				return err
			}
			return nil
		})
	}
	if err := creates.Wait(); err != nil {
		return err
	}
	// A directory bucket of S3 lists only prefixes that end in a slash.
	for key, err := range p.List(ctx, probePrefix, "") {
		if errors.Is(err, ErrOrder) {
			return &ProbeError{"listings are sorted by key", fmt.Sprintf(
				"%v; if this is a directory bucket (S3 Express One Zone), use a general purpose bucket", err)}
		}
		if err != nil {
			return err
		}
		delete(unlisted, key)
		if len(unlisted) == 0 {
			return nil
		}
	}
	return &ProbeError{"an object is listed as soon as it was created", fmt.Sprintf("%d of %d are not listed", len(unlisted), orderKeys)}
}
