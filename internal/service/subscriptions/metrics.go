package subscriptions

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/telemetry/limits"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// seriesMax bounds the subscriptions that a node exports.
	seriesMax = 100
	// scrapePatience bounds a scrape's wait for coordinators.
	scrapePatience = 3 * time.Second
)

var (
	keptDesc = prometheus.NewDesc("wpd_subscription_kept", "Subscriptions that this node coordinates. Their sum over all nodes is the cluster's.", nil, nil)
	ageDesc  = prometheus.NewDesc("wpd_subscription_oldest_age_seconds",
		fmt.Sprintf("Time since the oldest entry was appended that a subscription has read and that is not done, for the %d subscriptions of this node "+
			"with the oldest entries. It also grows without workers. source is the log, or the prefix and a *. "+
			"Where tokens are required, source is empty, and subscription is @ and its id.", seriesMax),
		[]string{"source", "subscription"}, nil)
	stuckDesc = prometheus.NewDesc("wpd_subscription_stuck_entries",
		"Entries whose last attempt has failed, or that cannot be read, for the same subscriptions.", []string{"source", "subscription"}, nil)
	errorsDesc = prometheus.NewDesc("wpd_subscription_scrape_errors", "Shards that did not answer for this scrape, so that their subscriptions are missing in it.", nil, nil)

	pendingLimitDesc = limits.Desc("subscription_pending")
	shardLimitDesc   = limits.Desc("shard_subscriptions")
)

type counts struct {
	all                                            *prometheus.CounterVec
	delivered, done, failed, deadLettered, skipped prometheus.Counter
}

func newCounts() counts {
	all := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "wpd_subscription_entries_total",
		Help: "Entries of the subscriptions that this node coordinates, by outcome: delivered, done, failed (an attempt), dead_lettered or skipped.",
	}, []string{"outcome"})
	return counts{
		all: all, delivered: all.WithLabelValues("delivered"), done: all.WithLabelValues("done"), failed: all.WithLabelValues("failed"),
		deadLettered: all.WithLabelValues("dead_lettered"), skipped: all.WithLabelValues("skipped"),
	}
}

// Describe implements prometheus.Collector.
func (s *Service) Describe(out chan<- *prometheus.Desc) {
	s.counts.all.Describe(out)
	for _, d := range []*prometheus.Desc{keptDesc, ageDesc, stuckDesc, errorsDesc, pendingLimitDesc, shardLimitDesc} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (s *Service) Collect(out chan<- prometheus.Metric) {
	s.counts.all.Collect(out)
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	shards, failed := s.scrape()
	var fullestShard int
	var mostPending uint64
	for _, some := range shards {
		fullestShard = max(fullestShard, len(some))
	}
	all := slices.Concat(shards...)
	for _, x := range all {
		mostPending = max(mostPending, x.Pending)
	}
	gauge(keptDesc, float64(len(all)))
	gauge(errorsDesc, float64(failed))
	gauge(shardLimitDesc, float64(fullestShard)/perShardMax)
	gauge(pendingLimitDesc, min(float64(mostPending)/float64(PendingMax), 1))

	t := time.Now()
	age := func(x api.Subscription) float64 { return max(t.Sub(cmp.Or(x.Oldest, t)).Seconds(), 0) }
	slices.SortFunc(all, func(a, b api.Subscription) int {
		return cmp.Or(cmp.Compare(age(b), age(a)), cmp.Compare(a.Ref.ID, b.Ref.ID))
	})
	for _, x := range all[:min(len(all), seriesMax)] {
		source, name := s.labels(x.Ref)
		gauge(ageDesc, age(x), source, name)
		gauge(stuckDesc, float64(x.Stuck), source, name)
	}
}

func (s *Service) labels(ref api.SubscriptionRef) (source, name string) {
	switch {
	case s.cfg.HideNames:
		return "", fmt.Sprintf("@%d", ref.ID)
	case ref.Prefix != "":
		return ref.Prefix + "*", ref.Name
	}
	return ref.Log, ref.Name
}

// scrape describes the subscriptions of this node's shards. It starts their coordinators, because the age of a
// subscription matters most when no worker calls.
func (s *Service) scrape() (shards [][]api.Subscription, failed int) {
	if s.cfg.ReadOnly {
		return nil, 0
	}
	ctx, cancel := context.WithTimeout(s.shards.Context(), scrapePatience)
	defer cancel()
	var mu sync.Mutex
	var calls sync.WaitGroup
	for shard, sh := range s.shards.Choose(false) {
		calls.Go(func() {
			var some []api.Subscription
			c, err := s.coordinator(ctx, shard, sh.Log)
			if err == nil {
				some = c.describeAll(ctx, c.all(), api.Level{})
			}
			mu.Lock()
			defer mu.Unlock()
			shards = append(shards, some)
			if err != nil {
				failed++
			}
		})
	}
	calls.Wait()
	return shards, failed
}

func (c *coordinator) all() (all []*subscription) {
	c.locked(func() {
		for _, s := range c.subscriptions {
			all = append(all, s)
		}
	})
	return all
}
