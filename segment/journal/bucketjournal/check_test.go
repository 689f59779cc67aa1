package bucketjournal

import (
	"context"
	"errors"
	"io/fs"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/segment/journal"
)

func TestAvoidedMemberShowsItsLastFailure(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		p := r.start()
		for _, pause := range []time.Duration{journal.AvoidMin, 2 * journal.AvoidMin} {
			p.Failed(r.members[0].ID, errors.New("it was slow"))
			time.Sleep(pause - time.Second)
			require.EqualError(t, p.Status()[0].Err, "it is avoided for "+pause.String()+" after this failure: it was slow")
			require.True(t, p.Status()[0].CanSeal)
			time.Sleep(time.Second)
			require.NoError(t, p.Status()[0].Err)
		}
	})
}

func TestMemberThatRefusesDeletesFailsItsCheck(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		var probes atomic.Int64
		p := r.open(r.zones, func(_ context.Context, q request) error {
			if q.op == "delete" {
				return fs.ErrPermission
			}
			return q.do()
		}, func(context.Context, *blobstore.Bucket) error {
			probes.Add(1)
			return nil
		})
		require.NoError(t, p.join(rigOwner))
		time.Sleep(5 * time.Minute)
		require.ErrorIs(t, p.Status()[0].Err, errNoDeletes)
		require.EqualValues(t, 1, probes.Load(), "each probe would leave objects behind")
		r.start().write().put(1)
		require.NoError(t, p.Require(t.Context(), rigChain.epoch, rigChain.nonce, r.members), "a seal needs no deletes")

		p.route(nil)
		time.Sleep(time.Minute)
		require.NoError(t, p.Status()[0].Err)
	})
}

func TestReplacedDirectoryAdvisesARestart(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		p := r.open(r.zones, func(context.Context, request) error { return &localdisk.GoneError{Path: "/j"} }, nil)
		time.Sleep(time.Minute)
		require.ErrorContains(t, p.Status()[0].Err, "move it back; if it is lost, restart the node")
	})
}

func TestStartWarnsOnlyOfAFailedCheck(t *testing.T) {
	for _, c := range []struct {
		delay    time.Duration
		empty    bool
		warnings int64
	}{{2 * time.Second, false, 0}, {time.Second, true, 0}, {time.Hour, false, 1}} {
		withRig(t, 3, func(t *testing.T, r *rig) {
			if c.empty {
				r.lose(2, "")
			}
			p := r.open(r.zones, slowZone(2, c.delay), nil)
			require.NoError(t, p.Check(t.Context(), rigOwner))
			if c.empty {
				time.Sleep(3 * c.delay) // it is known to be empty, and slow to become a member
			}
			require.NoError(t, p.Claim(t.Context()))
			require.Error(t, p.Status()[2].Err)
			require.Zero(t, p.warnings.Load())
			time.Sleep(time.Minute)
			require.Equal(t, c.warnings, p.warnings.Load())
		})
	}
}
