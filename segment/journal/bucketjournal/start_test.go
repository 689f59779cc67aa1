package bucketjournal

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment/journal"
)

// memberOf returns a bucket that is a member of a deployment.
func (r *rig) memberOf(owner Owner) *blobtest.Mem {
	mem := blobtest.NewMem()
	require.NoError(r.t, r.open([]*blobtest.Mem{mem}, nil, nil).join(owner))
	return mem
}

// slowZone delays each request to a zone.
func slowZone(zone int, delay time.Duration) network {
	return func(ctx context.Context, q request) error {
		if q.zone == zone && retry.Sleep(ctx, delay) != nil {
			return ctx.Err()
		}
		return q.do()
	}
}

func TestUnfitMemberIsRefusedOrNeverUsed(t *testing.T) {
	withObject := func(key string) func(*rig) *blobtest.Mem {
		return func(*rig) *blobtest.Mem {
			mem := blobtest.NewMem()
			mem.Put(key, []byte("x"))
			return mem
		}
	}
	of := func(owner Owner) func(*rig) *blobtest.Mem {
		return func(r *rig) *blobtest.Mem { return r.memberOf(owner) }
	}
	probe := func(ctx context.Context, b *blobstore.Bucket) error {
		if _, _, err := b.ReadRange(ctx, "unsafe", 0, 1); err == nil {
			return &blobstore.ProbeError{Promise: "a create is conditional"}
		}
		return nil
	}
	for says, third := range map[string]func(*rig) *blobtest.Mem{
		"belongs to cluster c2":   of(Owner{Cluster: "c2", Bucket: rigOwner.Bucket}),
		"may be a copy of that":   of(Owner{Cluster: rigOwner.Cluster, Bucket: "s3://original"}),
		"was made from a backup":  of(Owner{Cluster: rigOwner.Cluster, Bucket: rigOwner.Bucket, Origin: "earlier"}),
		"same bucket as zone-0":   func(r *rig) *blobtest.Mem { return r.zones[0].Clone() },
		"a place of its own":      withObject(fragment.ClusterKey),
		"a create is conditional": withObject("unsafe"),
	} {
		t.Run(says, func(t *testing.T) {
			withRig(t, 2, func(t *testing.T, r *rig) {
				unfit := third(r)
				unfit.Put(rigKeys.markerKey(), []byte("x"))
				before := unfit.Keys("")
				zones := []*blobtest.Mem{r.zones[0], r.zones[1], unfit}
				refused, ok := errors.AsType[*RefusedError](r.open(zones, nil, probe).join(rigOwner))
				require.True(t, ok)
				require.Equal(t, "zone-2", refused.URL)
				require.ErrorContains(t, refused, says)

				late := r.open(zones, slowZone(2, 2*time.Second), probe)
				require.NoError(t, late.join(rigOwner))
				late.StartSweeping(func(fragment.Epoch) bool { return true })
				require.ErrorIs(t, late.Status()[2].Err, errUnchecked)
				time.Sleep(time.Minute)
				require.ErrorContains(t, late.Status()[2].Err, says)
				require.NoError(t, late.Status()[0].Err)
				require.Equal(t, before, unfit.Keys(""))
			})
		})
	}
}

func TestCopyClaimsNoEmptyBucket(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		empty := blobtest.NewMem()
		p := r.open([]*blobtest.Mem{empty, r.zones[0]}, nil, nil)
		require.ErrorContains(t, p.Check(t.Context(), Owner{Cluster: rigOwner.Cluster, Bucket: "s3://copy"}), "may be a copy")
		require.ErrorContains(t, p.Claim(t.Context()), "may be a copy")
		time.Sleep(time.Minute)
		require.Empty(t, empty.Keys(""))
	})
}

func TestNodesAgreeOnANewMember(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		r.lose(0, "")
		slow := r.open(r.zones, nil, nil)
		release := slow.hold(func(q request) bool { return q.is("create", IdentityKey) })
		require.NoError(t, slow.join(rigOwner))
		fast := r.start()
		release()
		require.NoError(t, fast.Status()[0].Err)
		require.Equal(t, fast.Status(), slow.Status())
	})
}

func TestRequireNeedsEnoughMembersToSeal(t *testing.T) {
	withRig(t, 3, func(t *testing.T, r *rig) {
		r.start().write().put(1, 1, 1)
		began := time.Now()
		p := r.open(r.zones, slowZone(0, time.Hour), nil)
		require.NoError(t, p.join(rigOwner))
		require.NoError(t, p.Require(t.Context(), rigChain.epoch, rigChain.nonce, r.members))
		require.LessOrEqual(t, time.Since(began), startGrace, "a lost zone hardly delays the start")

		r.lose(1, "")
		p = r.open(r.zones, slowZone(0, time.Hour), nil)
		require.NoError(t, p.join(rigOwner))
		missing, ok := errors.AsType[*MissingError](p.Require(t.Context(), rigChain.epoch, rigChain.nonce, r.members))
		require.True(t, ok)
		require.ErrorContains(t, missing, "it needs 2 of them, and 1 can be used: journal bucket zone-0")
		require.ErrorContains(t, missing, "zone-1 was emptied or replaced")
		_, err := journal.Recover(t.Context(), rigChain.epoch, p.chainMembers())
		require.ErrorContains(t, err, "zone-1 was emptied or replaced")
	})
}

func TestRequireBesideABusyWriter(t *testing.T) {
	for _, c := range []struct {
		name            string
		uploads, damage bool
	}{{"intact", false, false}, {"damaged", false, true}, {"deletes faster than it is read", true, false}} {
		t.Run(c.name, func(t *testing.T) {
			withRig(t, 1, func(t *testing.T, r *rig) {
				w := r.start().write()
				w.put(1, 1, 1)
				if c.damage {
					r.lose(0, rigKeys.key(2))
				}
				p := r.start()
				p.route(func(ctx context.Context, q request) error {
					if q.op == "read" {
						time.Sleep(time.Second)
					}
					return q.do()
				})
				ctx, stop := context.WithCancel(t.Context())
				var writing sync.WaitGroup
				writing.Go(func() {
					for n := uint64(2); retry.Sleep(ctx, 100*time.Millisecond) == nil; n++ {
						w.put(n)
						if c.uploads {
							w.Uploaded(n - 1)
						}
					}
				})
				err := p.Require(t.Context(), rigChain.epoch, rigChain.nonce, r.members)
				stop()
				writing.Wait()
				if c.damage {
					require.ErrorContains(t, err, rigKeys.key(2)+" is missing")
				} else {
					require.NoError(t, err)
				}
				require.Equal(t, !c.uploads, r.has(0, rigKeys.key(1)))
				w.requireCommitted(uint64(len(w.records())))
			})
		})
	}
}

func TestRequireWaitsOnlyForMembersThatItNeeds(t *testing.T) {
	withRig(t, 3, func(t *testing.T, r *rig) {
		r.start().write().put(1, 1, 1)
		p := r.start()
		p.route(slowZone(0, time.Hour))
		began := time.Now()
		require.NoError(t, p.Require(t.Context(), rigChain.epoch, rigChain.nonce, r.members))
		require.Zero(t, time.Since(began))

		r.lose(1, rigKeys.key(2))
		err := p.Require(t.Context(), rigChain.epoch, rigChain.nonce, r.members)
		require.ErrorContains(t, err, "1 can be used: journal bucket zone-0")
		require.LessOrEqual(t, time.Since(began), journal.FenceStall)
	})
}

func TestRequireCountsNoMemberThatRefusesWrites(t *testing.T) {
	withRig(t, 3, func(t *testing.T, r *rig) {
		p := r.open(r.zones, nil, func(context.Context, *blobstore.Bucket) error { return errors.New("access denied") })
		require.NoError(t, p.Check(t.Context(), rigOwner))
		require.ErrorContains(t, p.Require(t.Context(), rigChain.epoch, rigChain.nonce, r.members), "0 can be used: journal bucket zone-0: access denied")
	})
}

// A read-only instance never calls Claim.
func TestChecksSlowDownWithoutClaim(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		r.lose(0, "")
		p := r.open(r.zones, nil, nil)
		require.NoError(t, p.Check(t.Context(), rigOwner))
		time.Sleep(100 * retryPause.Max)
		require.Less(t, p.requests.Load(), int64(250))
		require.Empty(t, r.zones[0].Keys(""))
	})
}
