package groups

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/internal/telemetry/limits"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// seriesMax bounds the pairs of a group and a topic whose lag a node exports, and likewise the tokens.
const seriesMax = 100

var (
	countDesc = prometheus.NewDesc("wpd_group_kept", "Kafka consumer groups that this node keeps. Their sum over all nodes is the cluster's.", nil, nil)
	lagDesc   = prometheus.NewDesc("wpd_group_lag_records",
		fmt.Sprintf("Offsets from a group's committed ones to the end of a topic, for the %d pairs of this node that lag the most. "+
			"They include transaction markers, and records that were aborted, cleaned or skipped by an import. Where tokens are required, both labels are @ and an id.", seriesMax),
		[]string{"group", "topic"}, nil)
	shardDesc = prometheus.NewDesc("wpd_group_shard_used_ratio", "How full a shard of groups is, by the fuller of its limits on offsets and on members.", []string{"shard"}, nil)
	tokenDesc = prometheus.NewDesc("wpd_group_token_used_ratio",
		fmt.Sprintf("How much of its quota for groups a token uses in its fullest shard of this node, for the %d fullest tokens. The label is @ and an id.", seriesMax),
		[]string{"token"}, nil)
	errorsDesc = prometheus.NewDesc("wpd_group_scrape_errors", "Shards and topics that did not answer for this scrape, so that their groups have no lag in it.", nil, nil)

	offsetsLimitDesc = limits.Desc("group_offsets")
	membersLimitDesc = limits.Desc("group_members")
)

// Describe implements prometheus.Collector.
func (a *Admin) Describe(out chan<- *prometheus.Desc) {
	out <- countDesc
	out <- lagDesc
	out <- shardDesc
	out <- tokenDesc
	out <- errorsDesc
	out <- offsetsLimitDesc
	out <- membersLimitDesc
}

// Collect implements prometheus.Collector. It reads the tables without a coordinator, so that a
// group whose consumers are all gone still has its lag, and a scrape writes nothing.
func (a *Admin) Collect(out chan<- prometheus.Metric) {
	s := a.s
	byShard, failed := s.readTables()
	s.collectUsage(out, byShard)
	all := slices.Concat(byShard...)
	s.collectLimits(out, all)
	lags, unknown := s.labelledLags(all)
	failed += unknown
	pairs := make([][2]string, 0, len(lags))
	for pair := range lags {
		pairs = append(pairs, pair)
	}
	slices.SortFunc(pairs, func(a, b [2]string) int { return cmp.Or(cmp.Compare(lags[b], lags[a]), slices.Compare(a[:], b[:])) })
	for _, pair := range pairs[:min(len(pairs), seriesMax)] {
		out <- prometheus.MustNewConstMetric(lagDesc, prometheus.GaugeValue, float64(lags[pair]), pair[:]...)
	}
	out <- prometheus.MustNewConstMetric(countDesc, prometheus.GaugeValue, float64(len(all)))
	out <- prometheus.MustNewConstMetric(errorsDesc, prometheus.GaugeValue, float64(failed))
}

// labelledLags returns the lags by the labels of group and topic, and how many others are not known.
func (s *Service) labelledLags(all []Description) (_ map[[2]string]int64, unknown int64) {
	ctx, cancel := context.WithTimeout(s.shards.Context(), tailPatience)
	defer cancel()
	groupLabels := make(map[uint64]string, len(all))
	for _, d := range all {
		groupLabels[d.serial] = s.label(d.Name)
	}
	topicLabels := map[fragment.LogID]string{}
	labelled := map[[2]string]int64{}
	for key, lag := range s.lags(ctx, all, s.shards.TailAt(api.Level{})) {
		if topicLabels[key.topic] == "" {
			topicLabels[key.topic] = s.topicLabel(key.topic)
		}
		if lag == unknownLag {
			unknown++
		} else if topic := topicLabels[key.topic]; topic != "" {
			labelled[[2]string{groupLabels[key.group], topic}] += lag // two hidden names may have one label
		}
	}
	return labelled, unknown
}

// readTables returns the stored groups of this node's shards, and how many shards did not answer.
func (s *Service) readTables() ([][]Description, int64) {
	ctx, cancel := context.WithTimeout(s.shards.Context(), tailPatience)
	defer cancel()
	var byShard [shardlog.Count][]Description
	var failed atomic.Int64
	var wg sync.WaitGroup
	for i, sh := range s.shards.Choose(false) {
		wg.Go(func() {
			var err error
			byShard[i], err = shardlog.Do(ctx, sh, false, func(_ context.Context, t *table) (some []Description, _ error) {
				for name := range t.groups {
					some = append(some, t.describe(name, true))
				}
				return some, nil
			})
			if err != nil {
				failed.Add(1)
			}
		})
	}
	wg.Wait()
	return byShard[:], failed.Load()
}

func (s *Service) collectUsage(out chan<- prometheus.Metric, byShard [][]Description) {
	ratio := func(u, limit usage) float64 {
		return max(float64(u.offsets)/float64(limit.offsets), float64(u.members)/float64(limit.members))
	}
	most := s.capacity().shard
	tokens := map[string]float64{}
	for shard, all := range byShard {
		stored, live := newAccounts(), s.liveAccounts(shard)
		for _, d := range all {
			stored.add(d.token, d.bytes)
		}
		if used := max(ratio(stored.total, most), ratio(live.total, most)); used > 0 {
			out <- prometheus.MustNewConstMetric(shardDesc, prometheus.GaugeValue, used, fmt.Sprintf("%02d", shard))
		}
		for _, a := range []accounts{stored, live} {
			for token, own := range a.tokens {
				tokens[s.label(token)] = max(tokens[s.label(token)], ratio(own, a.quota(own, most, s.cfg.TokenPercent)))
			}
		}
	}
	fullest := slices.SortedFunc(maps.Keys(tokens), func(a, b string) int { return cmp.Or(cmp.Compare(tokens[b], tokens[a]), cmp.Compare(a, b)) })
	for _, label := range fullest[:min(len(fullest), seriesMax)] {
		out <- prometheus.MustNewConstMetric(tokenDesc, prometheus.GaugeValue, tokens[label], label)
	}
}

// collectLimits exports the limits of a single group. Those of a shard and a token have their own metrics.
func (s *Service) collectLimits(out chan<- prometheus.Metric, all []Description) {
	most := float64(s.capacity().group)
	var offsets, members float64
	for _, d := range all {
		offsets = max(offsets, float64(d.bytes.offsets-groupBytes-len(d.Name))/most)
		members = max(members, float64(d.bytes.members)/most, float64(d.stored)/membersMax)
	}
	out <- prometheus.MustNewConstMetric(offsetsLimitDesc, prometheus.GaugeValue, offsets)
	out <- prometheus.MustNewConstMetric(membersLimitDesc, prometheus.GaugeValue, members)
}

// liveAccounts has the members in the memory of a shard's coordinator, if that is this node.
func (s *Service) liveAccounts(shard int) (a accounts) {
	if c, ok := s.coordinators.Running(shard); ok {
		c.locked(func() { a = accounts{c.accounts.total, maps.Clone(c.accounts.tokens)} })
	}
	return a
}

// topicLabel returns a topic's name in the metrics, by its partition 0; empty if it is deleted.
func (s *Service) topicLabel(first fragment.LogID) (label string) {
	if s.cfg.HideNames {
		return fmt.Sprintf("@%d", uint64(first))
	}
	s.cfg.Meta.View(func(m *fsm.State) {
		if l, ok := m.Log(first); ok {
			name, _ := fsm.SplitPartition(l.Name)
			label, _ = topics.NameOf(name) // a client has used that name
		}
	})
	return label
}
