package node

import (
	"context"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/admission/requestbudget"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/internal/telemetry/price"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// Request rates are averages over rateWindow, or over the node's life if that is shorter.
	// rateWindowMin keeps a few requests after a start from looking like a high rate.
	rateWindow    = time.Hour
	rateWindowMin = time.Minute
	sampleEvery   = 5 * time.Minute
	// costWarningEvery is how often the log repeats that requests are expensive.
	costWarningEvery = time.Hour
)

// requestHistory remembers the bucket's request counters over the last hour.
type requestHistory struct {
	mu      sync.Mutex
	samples []requestSample // the oldest first; never empty once the node is open

	activity nodestats.History // for the console's charts
}

type requestSample struct {
	at time.Time
	blobstore.Requests
}

// sampleRequests keeps the history until the node closes. The requests of the start are left out.
func (n *Node) sampleRequests() {
	n.requests.add(n.store.Requests())
	n.wg.Go(func() {
		for retry.Sleep(n.draining, sampleEvery) == nil {
			n.requests.add(n.store.Requests())
		}
	})
	n.wg.Go(func() { n.requests.warnOfCost(n.draining, n.store, n.store.URL(), &n.cfg) })
	n.wg.Go(func() {
		tick := time.NewTicker(nodestats.SampleEvery)
		defer tick.Stop()
		for {
			n.requests.activity.Add(n.counters())
			select {
			case <-tick.C:
			case <-n.draining.Done():
				return
			}
		}
	})
}

func (n *Node) requestBudget() *requestbudget.Budget {
	prices, _ := price.OrS3(n.store.URL())
	return requestbudget.NewBudget(n.cfg.RequestBudget, prices)
}

// warnOfCost logs that requests are expensive, until ctx ends. A bucket without list prices costs nothing.
func (h *requestHistory) warnOfCost(ctx context.Context, store *blobstore.Bucket, url string, c *Config) {
	prices, assumed := price.OrS3(url)
	for pause := rateWindowMin; !assumed && retry.Sleep(ctx, pause) == nil; {
		pause = rateWindowMin
		r := h.rates(store)
		dollars := prices.Requests(r.Create, r.Read, r.List, r.Delete) * price.HoursPerMonth
		if text := requestbudget.Warning(dollars, c.RequestBudget, requestbudget.ModeOf(c.Stateless, c.ReadOnly)); text != "" {
			c.Logger.Warn(text, "prices", prices.Source)
			pause = costWarningEvery
		}
	}
}

func (h *requestHistory) add(r blobstore.Requests) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.samples = append(h.samples, requestSample{time.Now(), r})
	for time.Since(h.samples[0].at) >= rateWindow {
		h.samples = h.samples[1:]
	}
}

// rates returns the requests per hour since the oldest sample.
func (h *requestHistory) rates(store *blobstore.Bucket) api.RequestRates {
	h.mu.Lock()
	defer h.mu.Unlock()
	now, then := store.Requests(), h.samples[0]
	hours := max(time.Since(then.at), rateWindowMin).Hours()
	return api.RequestRates{
		Create: float64(now.Create-then.Create) / hours, Read: float64(now.Read-then.Read) / hours,
		List: float64(now.List-then.List) / hours, Delete: float64(now.Delete-then.Delete) / hours,
	}
}
