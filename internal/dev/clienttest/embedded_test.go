package clienttest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

func TestReaderCannotChangeStoredBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := kafkatest.Start(t, 3, func(*node.Config) {})
		log, err := c.Client().Create(ctx, "t", wpd.LogConfig{Durability: wpd.DurabilityJournal})
		require.NoError(t, err)
		put(t, log)
		for { // a writer that has not heard of its peers' leases yet falls back to the bucket
			info, err := log.Info(ctx)
			require.NoError(t, err)
			if !info.Fallback {
				break
			}
			time.Sleep(time.Second)
		}
		put(t, log, "a=1", "b=2")
		_, err = c.Conn(c.Writer("t")).Produce("t", 0, recordtest.Encode(0, recordtest.Values("kafka")...))
		require.NoError(t, err)
		log, err = c.Node(c.Writer("t")).Client().Log(ctx, "t")
		require.NoError(t, err)
		readAndClear := func() {
			for _, where := range []string{"", "true", ""} {
				var got []string
				for e, err := range log.Read(ctx, wpd.Earliest, wpd.Where(where)) {
					require.NoError(t, err)
					key, _ := e.Key()
					got = append(got, string(key)+string(e.Data))
					clear(key)
					clear(e.Data)
				}
				require.Equal(t, []string{"a1", "b2", "kafka"}, got)
			}
		}
		readAndClear()
		info, err := log.Info(ctx)
		require.NoError(t, err)
		require.NotZero(t, info.NotUploaded)
		require.NoError(t, log.WaitUploaded(ctx, 3))
		readAndClear()
		require.NoError(t, log.Configure(ctx, func(c *wpd.LogConfig) { c.Compaction = forgetful }))
		report, err := c.Client().RunGC(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 1, report.CleanedLogs)
		readAndClear()
	})
}

func TestCloseEndsWaitingReads(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		n, err := node.Open(ctx, node.Config{Bucket: "mem://"})
		require.NoError(t, err)
		defer n.Close()
		log, err := n.Client().Create(ctx, "t", wpd.LogConfig{})
		require.NoError(t, err)
		ended := make(chan error, 5)
		for _, option := range []wpd.ReadOption{wpd.Where(""), wpd.Where("true"), wpd.AtLeast(9)} {
			go func() {
				for _, err := range log.Read(ctx, wpd.Earliest, wpd.Follow(), option) {
					ended <- err
				}
			}()
		}
		go func() { ended <- log.WaitUploaded(ctx, 9) }()
		go func() {
			_, err := log.Tail(ctx, wpd.AtLeast(9))
			ended <- err
		}()
		synctest.Wait()
		require.Empty(t, ended)
		require.NoError(t, n.Client().Close())
		synctest.Wait()
		require.Len(t, ended, cap(ended))
		for range cap(ended) {
			require.ErrorIs(t, <-ended, wpd.ErrClosed)
		}
	})
}
