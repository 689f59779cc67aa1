package node_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestQuietLogBesideFullLink(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rate = 20e6
		n := newLinkedNode(t, 1, cloudmodel.S3(), node.Config{})
		defer n.close()
		n.setRate(rate)
		n.awaitLimit()
		// A report has the rate of the last few transfers, and one of those may be the store's tail.
		reports := make([]uint64, 9)
		var reporting sync.WaitGroup
		reporting.Go(func() {
			time.Sleep(5 * time.Second)
			for i := range reports {
				time.Sleep(500 * time.Millisecond)
				reports[i] = n.Stats().GetFullUplinkBytesPerSecond()
			}
		})
		r := n.appendBeside(10*rate, 2, 64<<10)
		reporting.Wait()
		require.Greater(t, r.rate, 0.8*rate)
		require.Less(t, r.percentile(50), 400*time.Millisecond)
		slices.Sort(reports)
		require.InEpsilon(t, rate, reports[len(reports)/2], 0.25)
		require.Zero(t, n.Stats().GetFullDownlinkBytesPerSecond())
		time.Sleep(time.Minute)
		require.Zero(t, n.Stats().GetFullUplinkBytesPerSecond())
	})
}

func TestSmallReadBesideReplayOnFullLink(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rate = 5e6
		n := newLinkedNode(t, 1, cloudmodel.S3(), node.Config{})
		defer n.close()
		r := n.replayBeside(96<<20, rate)
		require.Greater(t, r.rate, 0.8*rate)
		require.Less(t, r.percentile(50), 500*time.Millisecond)
	})
}

// The commands give up after a minute without an acknowledgement, and the link needs longer for a whole buffer.
func TestFirstBurstOnVerySlowLink(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rate = 1.25e6
		n := newLinkedNode(t, 1, cloudmodel.S3(), node.Config{})
		defer n.close()
		n.setRate(rate)
		r := n.appendBeside(96<<20, 1, 64<<10)
		require.InEpsilon(t, rate, r.rate, 0.2)
		require.Less(t, r.percentile(100), 45*time.Second)
	})
}

// Without a budget the link would have twenty fragments a second.
func TestRequestBudgetRulesOnFullLink(t *testing.T) {
	for _, c := range []struct {
		dollars, createsPerSecond int
		quiet                     time.Duration
	}{{60, 5, 2 * time.Second}, {200, 14, time.Second}} {
		bubble.Test(t, func(t *testing.T) {
			const rate, seconds = 20e6, 10
			n := newLinkedNode(t, 1, cloudmodel.S3(), node.Config{RequestBudget: c.dollars})
			defer n.close()
			n.setRate(rate)
			n.awaitLimit()
			before := n.Stats().GetCreates()
			r := n.appendBeside(seconds*rate, 1, 64<<10)
			require.Greater(t, r.rate, 0.75*rate)
			require.Less(t, r.percentile(50), c.quiet)
			require.Less(t, n.Stats().GetCreates()-before, uint64(c.createsPerSecond*(seconds+4)), "with what an idle node has saved")
			require.Less(t, r.rate, 1.05*rate, "the link is the limit")
		})
	}
}
