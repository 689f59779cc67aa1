package e2e

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestStandbyInAnotherRegion logs the time from each acknowledgement at the source until a reader of the standby has the record.
func TestStandbyInAnotherRegion(t *testing.T) {
	const oneWay, every = 35 * time.Millisecond, 10 * time.Millisecond
	records := testenv.Pick(100, 6000)
	bubble.Test(t, func(t *testing.T) {
		region := func(seed uint64, clients time.Duration) *mirrorSide {
			store := blobtest.LikeS3(blobtest.NewMem(), seed)
			t.Cleanup(func() { require.NoError(t, store.Close()) })
			links := testcluster.WithLinks(testcluster.Link{Delay: clients}, testcluster.Link{Delay: time.Microsecond})
			return newMirrorSide(t, 1, testcluster.WithStore(store), testcluster.WithHedging(), links)
		}
		w := &mirrorWorld{t, region(1, oneWay), region(2, 200*time.Microsecond)}
		w.from.CreateTopic("t", 1)
		w.from.produce("t", 0, "first")
		w.follow()
		w.awaitSame("t")

		// The nodes' own clients add no delay.
		original, err := w.from.Node(0).Client().Log(t.Context(), "t")
		require.NoError(t, err)
		writer, err := original.Writer(t.Context())
		require.NoError(t, err)
		copied, err := w.to.Node(0).Client().Log(t.Context(), "t")
		require.NoError(t, err)

		acknowledged := make([]chan time.Time, records)
		for i := range acknowledged {
			acknowledged[i] = make(chan time.Time, 1)
			time.AfterFunc(time.Duration(i)*every, func() {
				if _, err := writer.Append(t.Context(), []byte{byte(i)}); err != nil {
					t.Error(err)
				}
				acknowledged[i] <- time.Now()
			})
		}
		var lags []time.Duration
		for e, err := range copied.Read(t.Context(), wpd.From(2), wpd.Limit(uint64(records)), wpd.Follow()) {
			require.NoError(t, err)
			require.Equal(t, []byte{byte(len(lags))}, e.Data)
			lags = append(lags, time.Since(<-acknowledged[len(lags)]))
		}
		require.Len(t, lags, records)
		slices.Sort(lags)
		t.Logf("lag: median %v, p99 %v", lags[records/2], lags[records*99/100])
	})
}
