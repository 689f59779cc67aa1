package testcluster

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
)

// Only one of the two nodes is the sealer, which knows that journals are missing.
func TestJournalPlainReadFailsWithoutTheSeal(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(2, wpd.DurabilityJournal)
		require.NoError(x, x.log.WaitUploaded(x.soon(), 2))
		x.put(3, wpd.DurabilityJournal)
		epoch := x.blockSeal(os.Remove)
		for _, log := range []*wpd.Log{x.at(1), x.at(2), x.log} {
			var last wpd.LSN
			var failure error
			for e, err := range log.Read(x.soon(), wpd.Earliest, wpd.AllowStale()) {
				last = max(last, e.LSN)
				failure = err
			}
			require.EqualValues(x, 2, last)
			require.ErrorIs(x, failure, wpd.ErrUnavailable)
			require.ErrorContains(x, failure, fmt.Sprint("accept-loss ", uint64(epoch)))
			require.EqualValues(x, 3, x.info().Tail)
		}
	})
}

func TestJournalPlainReadWaitsForTheSeal(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(3, wpd.DurabilityJournal)
		var held []*blobtest.Rule
		for _, i := range []int{1, 2} {
			held = append(held, x.Node(i).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: fragment.ChainPrefix(x.chain().Epoch), Hang: true}))
		}
		log := x.at(1)
		x.Kill(0)
		x.Await("the sealer's first create", func() bool { return held[0].Hits()+held[1].Hits() > 0 })
		time.AfterFunc(time.Second, func() {
			for _, r := range held {
				r.Release()
			}
		})
		x.requireAll(log)
	})
}
