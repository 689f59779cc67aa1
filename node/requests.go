package node

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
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

// requestHistory remembers the request counters of the bucket and the journal buckets over the last hour.
type requestHistory struct {
	journals []*bucketjournal.Meter // set before the first sample

	mu      sync.Mutex
	samples []requestSample // the oldest first; never empty once the node is open

	activity nodestats.History // for the console's charts
}

type requestSample struct {
	at time.Time
	blobstore.Requests
	journals []bucketjournal.MeterCounts
}

// sampleRequests keeps the history until the node closes. The requests of the start are left out.
func (n *Node) sampleRequests() {
	n.requests.journals = n.journals.buckets.meters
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
	prices, _ := requestbudget.PricesOrS3(n.store.URL())
	return requestbudget.NewBudget(n.cfg.RequestBudget, prices)
}

// warnOfCost logs that requests are expensive, until ctx ends. A bucket without list prices costs nothing.
func (h *requestHistory) warnOfCost(ctx context.Context, store *blobstore.Bucket, url string, c *Config) {
	prices, assumed := requestbudget.PricesOrS3(url)
	if assumed {
		prices = &requestbudget.Prices{}
	}
	mode := requestbudget.ModeOf(c.Stateless, c.ReadOnly, len(h.journals) > 0)
	mayCost := !assumed || len(h.journals) > 0
	for pause := rateWindowMin; mayCost && retry.Sleep(ctx, pause) == nil; {
		pause = rateWindowMin
		r := h.rates(store)
		dollars := prices.Requests(r.Create, r.Read, r.List, r.Delete) * requestbudget.HoursPerMonth
		source := prices.Source
		for _, j := range h.journalRates() {
			if j.prices != "" {
				dollars += j.dollars
				source = cmp.Or(source, j.prices)
			}
		}
		if text := requestbudget.Warning(dollars, c.RequestBudget, mode); text != "" {
			c.Logger.Warn(text, "prices", source)
			pause = costWarningEvery
		}
	}
}

func (h *requestHistory) add(r blobstore.Requests) {
	h.mu.Lock()
	defer h.mu.Unlock()
	sample := requestSample{at: time.Now(), Requests: r}
	for _, m := range h.journals {
		sample.journals = append(sample.journals, m.Counts())
	}
	h.samples = append(h.samples, sample)
	for time.Since(h.samples[0].at) >= rateWindow {
		h.samples = h.samples[1:]
	}
}

// rates returns the requests per hour since the oldest sample.
func (h *requestHistory) rates(store *blobstore.Bucket) api.RequestRates {
	h.mu.Lock()
	defer h.mu.Unlock()
	then := h.samples[0]
	return perHour(then.Requests, store.Requests(), then.hoursSince())
}

// earlier returns the newest sample that is rateWindowMin old, or else the oldest.
func (h *requestHistory) earlier() *adminv1.Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	then := h.samples[0]
	for _, sample := range h.samples {
		if time.Since(sample.at) >= rateWindowMin {
			then = sample
		}
	}
	s := &adminv1.Stats{NowMicros: then.at.UnixMicro(), Requests: requestCountsOf(then.Requests)}
	for i, c := range then.journals {
		s.JournalBuckets = append(s.JournalBuckets, journalCountsOf(h.journals[i].URL, c))
	}
	return s
}

func requestCountsOf(r blobstore.Requests) *adminv1.RequestCounts {
	return &adminv1.RequestCounts{Create: r.Create, Read: r.Read, List: r.List, Delete: r.Delete}
}

// journalRate is a node's use of one journal bucket.
type journalRate struct {
	requests float64 // per hour
	dollars  float64 // per month, with the bytes written
	prices   string  // whose; empty if the bucket has none, and those of S3 Express One Zone are assumed
}

// journalRates returns the use of each journal bucket since the oldest sample.
func (h *requestHistory) journalRates() (all []journalRate) {
	h.mu.Lock()
	defer h.mu.Unlock()
	hours := h.samples[0].hoursSince()
	for i, m := range h.journals {
		then, now := h.samples[0].journals[i], m.Counts()
		r := perHour(then.Requests, now.Requests, hours)
		p, assumed := requestbudget.PricesOrExpress(m.URL)
		dollars := p.Requests(r.Create, r.Read, r.List, r.Delete) + p.Written(float64(now.CreatedBytes-then.CreatedBytes)/hours)
		rate := journalRate{requests: r.Create + r.Read + r.List + r.Delete, dollars: dollars * requestbudget.HoursPerMonth}
		if !assumed {
			rate.prices = p.Source
		}
		all = append(all, rate)
	}
	return all
}

func (s requestSample) hoursSince() float64 { return max(time.Since(s.at), rateWindowMin).Hours() }

func perHour(then, now blobstore.Requests, hours float64) api.RequestRates {
	return api.RequestRates{
		Create: float64(now.Create-then.Create) / hours, Read: float64(now.Read-then.Read) / hours,
		List: float64(now.List-then.List) / hours, Delete: float64(now.Delete-then.Delete) / hours,
	}
}
