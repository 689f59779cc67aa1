package doctor_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestCloudProfiles: a whole examination passes on the models of the clouds, within the command's default timeout.
func TestCloudProfiles(t *testing.T) {
	throttling := cloudmodel.S3()
	throttling.Throttled = 0.1
	for name, profile := range map[string]cloudmodel.Profile{"s3": cloudmodel.S3(), "gcs": cloudmodel.GCS(), "r2": cloudmodel.R2(), "a tenth gets 503": throttling} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem := blobtest.NewMem()
				store := cloudmodel.New(mem, profile, 1)
				b := blobstore.New(store, blobstore.Options{})
				defer b.Close()
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
				defer cancel()
				r, err := doctor.Examine(ctx, b, doctor.SmallLarge(doctor.Options{}))
				require.NoError(t, err)
				t.Logf("%.0f s, %+v", r.Seconds, store.Counts())
				requireVerdicts(t, r, none)
				require.Len(t, r.Speeds, 8)
				require.Len(t, r.SmallCreates, r.Speeds[2].Requests)
				require.Empty(t, r.Left)
				require.Empty(t, mem.Keys(""))
				if name != "s3" {
					require.Greater(t, store.Counts().Throttled+store.Counts().Overlaps, 250)
				}
			})
		})
	}
}

// TestOutlastsThrottling: the requests that the doctor retries itself outlast 20 s in which all are refused.
func TestOutlastsThrottling(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := blobtest.NewFaults(blobtest.NewMem())
		var rule *blobtest.Rule
		o := doctor.SmallLarge(short())
		o.Progress = func(what string, _, _ int) {
			if strings.HasPrefix(what, "an object is listed") {
				rule = f.Add(blobtest.Fault{Kind: blobtest.List, Before: &blobstore.ThrottledError{Err: blobtest.ErrFault}})
				time.AfterFunc(20*time.Second, rule.Remove)
			}
		}
		r, err := doctor.Examine(t.Context(), blobstore.New(f, blobstore.Options{}), o)
		require.NoError(t, err)
		requireVerdicts(t, r, none)
		require.Greater(t, rule.Hits(), 10)
	})
}
