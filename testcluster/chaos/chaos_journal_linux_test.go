package chaos

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// chaosJournalLog has journal durability all the time.
const chaosJournalLog = "j"

// switchDurability changes a log between bucket and journal durability, until stop is called.
func (c *chaos) switchDurability(name string) (stop func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for retry.Sleep(ctx, 2*leaseTTL) == nil {
			limited, cancel := context.WithTimeout(ctx, leaseTTL)
			log, err := c.client.Log(limited, c.log(name))
			if err == nil {
				err = log.Configure(limited, func(config *wpd.LogConfig) {
					config.Durability = wpd.DurabilityBucket + wpd.DurabilityJournal - config.Durability
				})
			}
			excused := limited.Err() != nil || errors.Is(err, wpd.ErrUnavailable) || errors.Is(err, wpd.ErrUncertain) ||
				errors.Is(err, context.DeadlineExceeded) || errors.Is(err, wpd.ErrNotFound) // its client creates it
			cancel()
			if err != nil && !excused {
				c.failed(fmt.Errorf("change the durability of %s: %w", name, err))
			}
		}
	})
	stop = func() {
		cancel()
		wg.Wait()
	}
	c.Cleanup(stop)
	return stop
}

// journaled counts the entries that were acknowledged from journals.
func (c *chaos) journaled() (n int) {
	for _, l := range c.ledgers {
		n += l.Journaled()
	}
	return n
}

// recovered counts the chains that got entries from their journals when they were sealed. The
// test ends before anything is collected.
func (s *chaosStore) recovered() int {
	ctx := s.t.Context()
	b, err := drivers.Open(ctx, s.url, blobstore.Options{})
	require.NoError(s.t, err)
	defer b.Close() //nolint:errcheck // it was only read
	var writer *fragment.Opening
	chains := make(map[fragment.Epoch]bool)
	for key, err := range b.List(ctx, fragment.ChainsPrefix(), "") {
		require.NoError(s.t, err)
		epoch, n, err := fragment.ParseChainKey(key)
		require.NoError(s.t, err)
		if n > 0 && (writer == nil || writer.Type != fragment.OpeningJournal) {
			continue
		}
		body, _, err := b.ReadRange(ctx, key, 0, fragment.ObjectBytesMax)
		require.NoError(s.t, err)
		o, err := fragment.Decode(body)
		require.NoError(s.t, err)
		if by := o.Directory.Recovered; n == 0 {
			writer = o.Directory.Opening
		} else if by != nil && len(o.Directory.Slices) > 0 && (by.Node != writer.Node || by.Boot != writer.Boot) {
			chains[epoch] = true
		}
	}
	return len(chains)
}
