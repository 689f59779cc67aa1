package e2e

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// topicWorld is a cluster whose topics are reached below the wire.
type topicWorld struct {
	*testing.T
	*testcluster.Cluster
}

func inTopicWorld(t *testing.T, nodes int, script func(w *topicWorld), opts ...testcluster.Option) {
	bubble.Test(t, func(t *testing.T) { script(&topicWorld{t, testcluster.New(t, nodes, opts...)}) })
}

func eachDurability(t *testing.T, run func(t *testing.T, d api.Durability)) {
	for _, d := range []api.Durability{api.DurabilityBucket, api.DurabilityJournal} {
		t.Run(d.String(), func(t *testing.T) { run(t, d) })
	}
}

func (w *topicWorld) at(node int) topics.Local { return w.Node(node).Node().Logs().Topics() }

func (w *topicWorld) create(name string, partitions int, d api.Durability) *topics.Topic {
	w.Helper()
	t, err := w.at(w.Up()[0]).Create(w.Context(), name, partitions, topics.Config{LogConfig: api.LogConfig{Durability: d}}, false)
	require.NoError(w, err)
	return t
}

// records returns a batch whose values tell its producer and their sequences.
func records(log fragment.LogID, p topics.Producer, count int) topics.Batch {
	values := make([]string, count)
	for i := range values {
		values[i] = value(p, i)
	}
	return topics.Batch{Log: log, Producer: p, Records: kafkatest.Stored(values...)}
}

func value(p topics.Producer, i int) string {
	return fmt.Sprintf("%d.%d.%d", p.ID, p.Epoch, int64(p.Sequence)+int64(i))
}

type answer struct {
	api.Ack
	err error
}

// send hands a batch to a node. The function waits for the answer.
func (w *topicWorld) send(node int, b topics.Batch) func() answer {
	done := make(chan answer, 1)
	if err := w.at(node).Append(w.Context(), b, func() bool { return false }, func(a api.Ack, err error) { done <- answer{a, err} }); err != nil {
		done <- answer{err: err}
	}
	return sync.OnceValue(func() answer { return <-done })
}

// store sends a batch until the node, which may have to wait for a take-over, has a final answer.
func (w *topicWorld) store(node int, log fragment.LogID, p topics.Producer, count int) (a answer) {
	w.Helper()
	w.Await("a final answer", func() bool {
		a = w.send(node, records(log, p, count))()
		return a.err == topics.ErrUnknownProducer || !isAny(a.err, api.ErrMoved, api.ErrUnavailable, api.ErrUncertain)
	})
	return a
}

// warm attaches a log to a node with one record, and waits until it has its durability.
func (w *topicWorld) warm(node int, log fragment.LogID, d api.Durability) (tail fragment.LSN) {
	w.Helper()
	w.Await("an acknowledgement with durability "+d.String(), func() bool {
		a := w.store(node, log, topics.Producer{ID: -1}, 1)
		require.NoError(w, a.err)
		tail = a.To
		return a.Durability == d
	})
	return tail
}

// values reads a log from an LSN on.
func (w *topicWorld) values(ctx context.Context, name string, from fragment.LSN) (all []string) {
	w.Helper()
	log, err := w.Node(w.Up()[0]).Client().Log(ctx, name)
	require.NoError(w, err)
	for e, err := range log.Read(ctx, wpd.From(from), wpd.Linearizable()) {
		require.NoError(w, err)
		all = append(all, string(e.Data))
	}
	return all
}

func sequence(p topics.Producer, count int) (all []string) {
	for i := range count {
		all = append(all, value(p, i))
	}
	return all
}
