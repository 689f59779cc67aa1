package tamper

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/cloudmodel"
)

func TestModelS3(t *testing.T) {
	p, err := Start("127.0.0.1:0", rand.New(rand.NewPCG(1, 1))) // no request is sent
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Close()) })
	median := func(kind Kind) time.Duration {
		p.mu.Lock()
		defer p.mu.Unlock()
		drawn := make([]time.Duration, 2000)
		for i := range drawn {
			drawn[i] = p.latencyLocked(kind)
		}
		slices.Sort(drawn)
		return drawn[len(drawn)/2]
	}

	p.ModelS3()
	s3 := cloudmodel.S3()
	for kind, want := range map[Kind]cloudmodel.Latency{Create: s3.Create, Read: s3.Read, List: s3.List, Delete: s3.Delete} {
		require.InEpsilon(t, want.P50, median(kind), 0.05, kind)
	}
	chances := make(map[string]float64)
	for _, r := range p.rules {
		chances[r.Name()] = r.fault.Chance
	}
	require.Equal(t, map[string]float64{
		"refuse 500": s3.Failed, "refuse 503": s3.Throttled, "reset": s3.Reset, "lie 500": s3.LostReply, "late": s3.Hung,
	}, chances)

	p.Clear()
	require.Zero(t, median(Create))
	require.Empty(t, p.rules)
}
