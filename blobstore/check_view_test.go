package blobstore_test

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// Only the requests of Probe and of the periodic tests are refused or lost.
func TestChecksDoNotLimitClients(t *testing.T) {
	const takes = 200 * time.Millisecond
	for name, fault := range map[string]*blobtest.Fault{
		"one write a second to a name": nil,
		"throttled creates":            {Prefix: "probe/", Kind: blobtest.Create, Before: errSlowDown, Count: 30},
		"throttled deletes":            {Prefix: "probe/", Kind: blobtest.Delete, Before: errSlowDown, Count: 30},
		"a delete without an answer":   {Prefix: "probe/", Kind: blobtest.Delete, Hang: true, Count: 1},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				profile := cloudmodel.Profile{Create: cloudmodel.Latency{P50: takes, P95: takes, P99: takes, P999: takes}}
				if fault == nil {
					profile.NameWriteEvery = time.Second
					profile.OneWriteAtATime = true
				}
				store := cloudmodel.New(blobtest.NewMem(), profile, 1)
				faults := blobtest.NewFaults(store)
				hits := func() int { return store.Counts().Throttled }
				if fault != nil {
					hits = faults.Add(*fault).Hits
				}
				reg := prometheus.NewRegistry()
				b := blobstore.New(faults, blobstore.Options{Registerer: reg, RequestTimeout: 2 * time.Second})
				defer b.Close()

				stop := load(t, b, "k", 4)
				err := b.Probe(t.Context())
				time.Sleep(150 * time.Second)
				stop()
				require.NoError(t, err)
				require.Positive(t, hits())
				require.Zero(t, metric(t, reg, "wpd_blobstore_limit_waits_total"))
				if fault == nil {
					require.Zero(t, resultCount(t, reg, "throttled"), "an alert counts these")
				}
			})
		})
	}
}
