package node_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

func TestWriterPipelinesDeeply(t *testing.T) {
	const batches = fragment.InFlightDeepMax + 10
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		b.secure()
		in := b.start()
		w := openWriter(t, in.put(t, "log", "first"), wpd.ProducerID("p"))
		slow := in.faults.Add(blobtest.Fault{Delay: time.Second})
		w.AppendBatchAsync(t.Context(), []wpd.Entry{{}})
		synctest.Wait()
		one := in.Logs().Stats().InFlightBytes
		for range batches - 1 {
			w.AppendBatchAsync(t.Context(), []wpd.Entry{{}})
		}
		synctest.Wait()
		require.EqualValues(t, fragment.InFlightDeepMax, in.Logs().Stats().InFlightBytes/one)
		slow.Remove()
		require.NoError(t, w.Flush(t.Context()))

		in.kill()
		in = b.start()
		require.Len(t, in.get(t, "log"), 1+batches)
		require.EqualValues(t, batches, openWriter(t, in.put(t, "log"), wpd.ProducerID("p")).Stored())
		_, err := in.Client().RunGC(t.Context())
		require.NoError(t, err)
		require.NoError(t, in.Close())
		report, err := offline.Verify(t.Context(), blobstore.New(b.mem, blobstore.Options{}), offline.VerifyOptions{})
		require.NoError(t, err)
		require.Empty(t, report.Problems)
	})
}
