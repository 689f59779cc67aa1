package testcluster

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// proxyBytesMax lets the writes of a check pass.
const proxyBytesMax = health.TrialBytes + 1000

func refuseLargeUploads(x *linked, i int) (end func()) {
	large := func(op blobtest.Op) bool { return blobstore.Size(op.Parts) > proxyBytesMax }
	return x.Node(i).Faults.Add(blobtest.Fault{Match: large, Before: blobtest.ErrFault}).Remove
}

func hangLargeUploads(x *linked, i int) (end func()) {
	x.links[i].SetShape(cloudmodel.LinkShape{UploadBytesMax: proxyBytesMax})
	return func() { x.links[i].SetShape(cloudmodel.LinkShape{}) }
}

func TestLogsLeaveNodeWhoseLargeUploadsFail(t *testing.T) {
	t.Parallel()
	move := func(ctx context.Context, x *linked) error {
		_, err := x.Node(firstLeader).Node().MoveLog(ctx, "large", x.Node(bystander).Name)
		return err
	}
	drain := func(ctx context.Context, x *linked) error {
		return x.Node(firstLeader).Node().DrainNode(ctx, x.Node(follower).Name, func(uint64) error { return nil })
	}
	for name, c := range map[string]struct {
		fault   func(*linked, int) (end func())
		command func(context.Context, *linked) error
		within  time.Duration
	}{
		"refused":        {refuseLargeUploads, nil, 30 * time.Second},
		"refused, move":  {refuseLargeUploads, move, 30 * time.Second},
		"refused, drain": {refuseLargeUploads, drain, 30 * time.Second},
		"hang":           {hangLargeUploads, nil, 55 * time.Second},
		"hang, drain":    {hangLargeUploads, drain, 55 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "refused, move" {
				testenv.Slow(t)
			}
			inLinked(t, 3, func(x *linked) {
				log := x.logAt(follower, x.Client(), "large")
				end := c.fault(x, follower)
				defer end()
				ctx, cancel := context.WithTimeout(x.Context(), c.within)
				defer cancel()
				began := time.Now()
				acked := x.appendUntil(ctx, log, 1, 200_000, time.Second)
				time.Sleep(5 * time.Second)
				require.Zero(x, acked.Load(), "the fault has stopped the appends")
				if c.command != nil {
					require.NoError(x, c.command(ctx, x))
				}
				<-ctx.Done()
				require.Positive(x, acked.Load())
				throughout(linkBound, func() { // longer than a probation
					require.Equal(x, health.Bucket, x.verdicts(bystander)[x.Node(follower).Name].Cause)
					require.Zero(x, x.logsOf(follower, bystander))
				})
				require.Equal(x, 1, x.total(verdictsTotal))
				x.Logf("the verdict came after %v", x.verdicts(bystander)[x.Node(follower).Name].Since.Sub(began))

				end()
				x.Await("the verdict to end", func() bool { return len(x.verdicts(bystander)) == 0 })
				x.checkLedger()
			})
		})
	}
}

// The witnesses make only small writes, so the first node with a large one is found sick.
func TestLogsMoveOnceIfLargeUploadsFailAtAllNodes(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	inLinked(t, 3, func(x *linked) {
		log := x.logAt(follower, x.Client(), "large")
		var ends []func()
		for _, i := range x.All() {
			ends = append(ends, refuseLargeUploads(x, i))
		}
		ctx, cancel := context.WithCancel(x.Context())
		defer cancel()
		acked := x.appendUntil(ctx, log, 1, 200_000, time.Second)
		time.Sleep(80 * time.Second)
		ackedMeanwhile := acked.Load()
		verdicts := x.total(verdictsTotal)
		for _, end := range ends {
			end()
		}
		require.Zero(x, ackedMeanwhile)
		require.Equal(x, 1, verdicts)
		x.Await("appends to resume", func() bool { return acked.Load() > 0 })
		cancel()
		x.Await("the verdict to end", func() bool { return len(x.verdicts(bystander)) == 0 })
		x.checkLedger()
	})
}
