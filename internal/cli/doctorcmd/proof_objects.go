package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	// requestsAtOnce is for the steps that handle every object.
	requestsAtOnce = 32
	// reachTries is how often the first create is tried. A bucket would repeat it for ever, even if access is denied.
	reachTries = 5
)

// reach fails soon if a kind of request is denied, so that the run writes nothing that it cannot remove.
func (p *place) reach(ctx context.Context) error {
	const key = "first"
	for _, err := range p.bucket.List(ctx, "", "") {
		if err != nil {
			return err
		}
	}
	if err := p.createFirst(ctx, key); err != nil {
		return err
	}
	if _, _, err := p.bucket.ReadRange(ctx, key, 0, 1); err != nil {
		return err
	}
	return p.bucket.Delete(ctx, key)
}

func (p *place) createFirst(ctx context.Context, key string) error {
	for try := 1; ; try++ {
		attempt, cancel := context.WithTimeout(ctx, requestWait)
		err := p.bucket.Raw().Create(attempt, key, [][]byte{[]byte(key)})
		cancel()
		if err == nil || errors.Is(err, fs.ErrExist) {
			return nil
		}
		if try == reachTries || retry.Sleep(ctx, retryPause) != nil {
			return fmt.Errorf("create an object: %w", err)
		}
	}
}

// readObjects reads every object that the store has acknowledged and nothing has deleted.
func (r *run) readObjects(ctx context.Context) error {
	for _, p := range r.opened() {
		err := eachKey(ctx, p.ledger.storedKeys(), func(ctx context.Context, key string) error {
			_, _, err := p.bucket.ReadRange(ctx, key, 0, blobstore.ObjectBytesMax)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func eachKey(ctx context.Context, keys []string, do func(ctx context.Context, key string) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requestsAtOnce)
	for _, key := range keys {
		g.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return do(ctx, key)
		})
	}
	return g.Wait()
}
