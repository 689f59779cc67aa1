package wal_test

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

func (m *member) createExpiring(expiry time.Duration) fragment.LogID {
	m.g.Helper()
	info, err := m.Create(m.g.Context(), "x", api.LogConfig{ProducerExpiry: expiry})
	require.NoError(m.g, err)
	return info.ID
}

func (m *member) producerNames(id fragment.LogID) (names []string) {
	m.g.Helper()
	all, err := m.Producers(m.g.Context(), id, "", 0)
	require.NoError(m.g, err)
	for _, p := range all {
		names = append(names, p.Name)
	}
	return names
}

// limitUsed returns a series of wpd_limit_used_ratio.
func limitUsed(t testing.TB, metrics prometheus.Gatherer, limit string) float64 {
	t.Helper()
	families, err := metrics.Gather()
	require.NoError(t, err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "wpd_limit_used_ratio" && m.GetLabel()[0].GetValue() == limit {
				return m.GetGauge().GetValue()
			}
		}
	}
	t.Fatalf("no limit %s", limit)
	return 0
}

func TestDeletedProducerStoresNothingMore(t *testing.T) {
	inGroup(t, func(g *group) {
		a, b, ctx := g.node("a"), g.node("b"), g.Context()
		id := g.create("x", api.LogConfig{})
		old := a.producer(id, "p")
		a.send(id, batch(old, 1, "one")).at(1)
		require.ErrorIs(g, a.DeleteProducer(ctx, id, ""), api.ErrInvalid)
		elsewhere(g, b.DeleteProducer(ctx, id, "p"), "a")
		require.NoError(g, a.DeleteProducer(ctx, id, "p"))
		require.ErrorIs(g, a.DeleteProducer(ctx, id, "p"), api.ErrNotFound)

		refusesOld := func(m *member) {
			require.Empty(g, m.producerNames(id))
			m.send(id, batch(old, 1, "one")).is(api.ErrUnknownProducer)
			m.send(id, batch(old, 2, "two")).is(api.ErrUnknownProducer)
			_, err := m.OpenProducer(ctx, api.OpenRequest{Log: id, ID: old.ID, Epoch: old.Epoch + 1})
			require.ErrorIs(g, err, api.ErrUnknownProducer)
		}
		refusesOld(a)
		a.crash()
		g.takeOver("a", b)
		refusesOld(b)

		next := b.producer(id, "p")
		require.NotEqual(g, old.ID, next.ID)
		require.Zero(g, next.Last)
		b.send(id, batch(next, 1, "again")).at(2)
		require.Equal(g, []string{"one", "again"}, g.contents(id))
	}, "a", "b")
}

func TestDeletedProducerStaysDeletedOnAnEarlierChain(t *testing.T) {
	inGroup(t, func(g *group) {
		a, b, c, ctx := g.node("a"), g.node("b"), g.node("c"), g.Context()
		id := g.create("x", api.LogConfig{})
		old := a.producer(id, "gone")
		a.send(id, batch(old, 1, "one")).at(1)
		a.producer(id, "kept")
		first := g.only("a").Epoch

		require.NoError(g, a.Release(ctx, id))
		require.NoError(g, b.DeleteProducer(ctx, id, "gone"))
		require.NoError(g, b.Release(ctx, id))
		a.producer(id, "kept")
		require.Equal(g, first, g.only("a").Epoch)
		require.Equal(g, []string{"kept"}, c.producerNames(id), "as a follower of the chain sees it")

		a.crash()
		g.takeOver("a", c)
		require.Equal(g, []string{"kept"}, c.producerNames(id))
		c.send(id, batch(old, 2, "two")).is(api.ErrUnknownProducer)
	}, "a", "b", "c")
}

func TestProducerExpiresWithoutAppendOrOpen(t *testing.T) {
	inGroup(t, func(g *group) {
		a, b, ctx := g.node("a"), g.node("b"), g.Context()
		for _, tooShort := range []time.Duration{-time.Hour, 1, time.Minute - 1} {
			_, err := a.Create(ctx, "x", api.LogConfig{ProducerExpiry: tooShort})
			require.ErrorIs(g, err, api.ErrInvalid)
			require.ErrorContains(g, err, "at least a minute")
		}
		id, plain := a.createExpiring(10*time.Minute), g.create("plain", api.LogConfig{})
		a.producer(plain, "idle")
		a.producer(id, "idle")
		appends := a.producer(id, "appends")
		a.send(id, batch(a.producer(id, "opens"), 1, "one")).at(1)
		before, err := a.Producer(ctx, id, "opens")
		require.NoError(g, err)

		time.Sleep(9 * time.Minute)
		require.Len(g, a.producerNames(id), 3)
		a.send(id, batch(appends, 1, "two")).at(2)
		a.producer(id, "opens")
		after, err := a.Producer(ctx, id, "opens")
		require.NoError(g, err)
		require.Equal(g, before.Time, after.Time, "it is that of the last append")
		require.Equal(g, []string{"idle"}, a.producerNames(plain))

		a.crash()
		g.takeOver("a", b)
		require.NoError(g, b.Take(ctx, id))
		require.NoError(g, b.Take(ctx, plain))
		time.Sleep(3 * time.Minute)
		require.Equal(g, []string{"appends", "opens"}, b.producerNames(id))
		time.Sleep(9 * time.Minute)
		require.Empty(g, b.producerNames(id))
		require.Equal(g, []string{"idle"}, b.producerNames(plain))
	}, "a", "b")
}

func TestExpiredProducerMakesRoomForANewName(t *testing.T) {
	for _, exclusive := range []bool{false, true} {
		inGroup(t, func(g *group) {
			metrics := prometheus.NewRegistry()
			a := g.start("a", func(c *wal.Config) { c.NamedProducersMax, c.Registerer = 2, metrics })
			const expiry = 90 * time.Second // between two rounds of upkeep
			id := a.createExpiring(expiry)
			a.producer(id, "old")
			require.Equal(g, 0.5, limitUsed(g, metrics, "named_producers"))
			require.Positive(g, limitUsed(g, metrics, "producer_bytes"))
			time.Sleep(expiry - time.Second)
			a.producer(id, "young")

			r := api.OpenRequest{Log: id, Name: "new", Exclusive: exclusive}
			_, err := a.OpenProducer(g.Context(), r)
			require.ErrorContains(g, err, "wpd log delete-producer")
			require.ErrorContains(g, err, "--producer-expiry")
			time.Sleep(2 * time.Second)
			require.Equal(g, []string{"old", "young"}, a.producerNames(id))
			_, err = a.OpenProducer(g.Context(), r)
			require.NoError(g, err)
			require.Equal(g, []string{"new", "young"}, a.producerNames(id))

			require.NoError(g, a.Release(g.Context(), id))
			require.Zero(g, limitUsed(g, metrics, "named_producers"), "it counts at the log's writer only")
		})
	}
}
