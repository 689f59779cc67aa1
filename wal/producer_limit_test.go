package wal_test

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/entries/records/recordtest"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
)

// Below feature level 6, a full index refuses new producers. Each front end must tell its user so, once and for all.

func atLevel5(c *node.Config) {
	c.Cluster.FoundingLevel, c.Cluster.MovesPerSecond = fsm.LevelSplitIndexes-1, -1
}

func upgrade(t *testing.T, n *node.Node) {
	_, _, err := n.UpgradeCluster(t.Context())
	require.NoError(t, err)
}

func requireFullIndex(t *testing.T, err error) {
	t.Helper()
	var limit *wpd.LimitError
	require.ErrorAs(t, err, &limit)
	require.ErrorContains(t, err, "wpd cluster upgrade")
}

func TestFullIndexRefusesNewWriters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		metrics := prometheus.NewRegistry()
		c := testcluster.New(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) {
			atLevel5(c)
			c.Registerer = metrics
		}))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		log, err := c.Client().Create(ctx, "x", wpd.LogConfig{})
		require.NoError(t, err)
		appendAs := func(opts ...wpd.WriterOption) *wpd.Writer {
			t.Helper()
			w, err := log.Writer(ctx, opts...)
			require.NoError(t, err)
			_, err = w.Append(ctx, []byte("stored"))
			require.NoError(t, err)
			return w
		}
		anonymous := appendAs()
		appendAs(wpd.ProducerID("old"))
		wal.SetUnsplitStateBytesMax(t, 1)
		require.Greater(t, limitUsed(t, metrics, "unsplit_index"), 1.0)

		for _, opts := range [][]wpd.WriterOption{{wpd.ProducerID("new")}, {wpd.ProducerID("new"), wpd.Exclusive()}, {wpd.Exclusive()}} {
			_, err := log.Writer(ctx, opts...)
			requireFullIndex(t, err)
		}
		refused, err := log.Writer(ctx)
		require.NoError(t, err)
		for range 2 { // the Writer reopens its producer after the first
			_, err = refused.Append(ctx, []byte("refused"))
			requireFullIndex(t, err)
		}
		_, err = anonymous.Append(ctx, []byte("not fenced by the refused exclusive writers"))
		require.NoError(t, err)
		appendAs(wpd.ProducerID("old"))

		upgrade(t, c.Node(0).Node())
		c.Await("the level", func() bool { return limitUsed(t, metrics, "unsplit_index") == 0 })
		appendAs()
		appendAs(wpd.ProducerID("new"))
		tail, err := log.Tail(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 7, tail)
	})
}

func TestFullIndexRefusesNewKafkaProducers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := kafkatest.Start(t, 1, atLevel5)
		c.CreateTopic("t", 1)
		produce := func(id int64, sequence int32) error {
			b := recordtest.Batch(0, recordtest.Values("x")...)
			b.ProducerID, b.ProducerEpoch, b.FirstSequence = id, 0, sequence
			_, err := c.Conn(0).Produce("t", 0, recordtest.Seal(b))
			return err
		}
		client := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return c.Kafka().ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr()
		}
		require.NoError(t, produce(7, 0))
		wal.SetUnsplitStateBytesMax(t, 1)

		err := produce(8, 0)
		require.ErrorIs(t, err, kerr.PolicyViolation)
		require.ErrorContains(t, err, "wpd cluster upgrade")
		require.ErrorIs(t, client(), kerr.PolicyViolation)
		require.NoError(t, produce(7, 1))
		require.NoError(t, produce(-1, -1), "it is not idempotent, so it has no state")

		upgrade(t, c.Node(0).Node())
		c.Await("a new producer", func() bool { return produce(8, 0) == nil })
		require.NoError(t, client())
	})
}

func TestFullIndexRefusesNewHTTPProducers(t *testing.T) {
	config := node.Config{Bucket: "mem://", HTTPListen: "127.0.0.1:0"}
	config.HTTPAPI.Enabled = true
	atLevel5(&config)
	n, err := node.Open(t.Context(), config)
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	_, err = n.Client().Create(t.Context(), "x", wpd.LogConfig{ContentType: "text/plain"})
	require.NoError(t, err)
	post := func(producer string, sequence int) (code int, text string) {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.HTTPAddr().String()+"/v1/stream/x", strings.NewReader("x"))
		require.NoError(t, err)
		r.Close = true
		r.Header.Set("Content-Type", "text/plain")
		if producer != "" {
			r.Header.Set("Producer-Id", producer)
			r.Header.Set("Producer-Epoch", "0")
			r.Header.Set("Producer-Seq", strconv.Itoa(sequence))
		}
		response, err := new(http.Transport).RoundTrip(r)
		require.NoError(t, err)
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		return response.StatusCode, string(body)
	}
	stores := func(producer string, sequence int) bool {
		code, _ := post(producer, sequence)
		return code == http.StatusOK || code == http.StatusNoContent
	}
	require.True(t, stores("old", 0))
	wal.SetUnsplitStateBytesMax(t, 1)

	code, text := post("new", 0)
	require.Equal(t, http.StatusUnprocessableEntity, code)
	require.Contains(t, text, "wpd cluster upgrade")
	require.True(t, stores("old", 1))
	require.True(t, stores("", 0))

	upgrade(t, n)
	require.Eventually(t, func() bool { return stores("new", 0) }, time.Minute, 10*time.Millisecond)
}
