package e2e

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/offline"
)

// derivedKeys returns the keys of the indexes, parts, openings and seals of the chains that hold the logs.
func (d *damaged) derivedKeys() (keys []string) {
	for _, e := range []fragment.Epoch{d.first.Epoch, d.last.Epoch} {
		for _, key := range slices.Concat(d.mem.Keys(fragment.ChainPrefix(e)), d.mem.Keys(fragment.IndexPrefix(e)), d.mem.Keys(fragment.PackPrefix(e))) {
			data, _ := d.mem.Object(key)
			head, err := fragment.DecodeHead(data)
			require.NoError(d, err)
			if head.Kind != fragment.KindFragment && head.Kind != fragment.KindPack {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

// recoverCopy recovers a stateless node in another bucket, and returns what wpd verify says afterwards.
func (d *damaged) recoverCopy(mem *blobtest.Mem) (*adopt.Report, []offline.Problem) {
	bucket := blobstore.New(keepOpen{mem}, blobstore.Options{})
	r, err := node.OpenRecovery(d.Context(), node.RecoverConfig{Store: bucket, Stateless: true, Force: true})
	require.NoError(d, err)
	preview, err := r.Look(d.Context())
	require.NoError(d, err)
	report, err := r.Run(d.Context())
	require.NoError(d, errors.Join(err, r.Close()))
	require.Equal(d, report.Lost, preview.Lost)
	require.Equal(d, report.StatesLost, preview.StatesLost)
	verified, err := offline.Verify(d.Context(), bucket, offline.VerifyOptions{})
	require.NoError(d, err)
	return report, verified.Problems
}

func TestRecoveryReplacesAnyDerivedObjects(t *testing.T) {
	old := indexstore.Limits
	defer func() { indexstore.Limits = old }()
	for seed, sealed := range []bool{false, true} {
		for _, limits := range []indexstore.Sizes{old, {Block: 60, RowPart: 1000, StatePart: 100}} {
			indexstore.Limits = limits
			inDamaged(t, true, func(d *damaged) {
				d.fill()
				if sealed {
					d.restart()
				}
				d.Kill(d.Up()...)
				time.Sleep(time.Second) // requests that were on their way end
				rng := rand.New(rand.NewPCG(uint64(seed), 0))
				for range 8 {
					d.replaceDerived(rng)
				}
			})
		}
	}
}

func (d *damaged) replaceDerived(rng *rand.Rand) {
	mem, all := d.mem.Clone(), d.derivedKeys()
	var keys []string
	for _, i := range rng.Perm(len(all))[:1+rng.IntN(3)] {
		keys = append(keys, all[i])
		if stem, isTwin := strings.CutSuffix(all[i], "-a"); isTwin {
			keys = append(keys, stem+"-b")
		}
	}
	for _, key := range keys {
		if rng.IntN(2) == 0 {
			mem.Lose(key)
			continue
		}
		data, _ := d.mem.Object(key)
		data = slices.Clone(data)
		data[rng.IntN(len(data))] ^= 0x55
		mem.Put(key, data)
	}
	report, problems := d.recoverCopy(mem)
	for _, l := range report.Lost { // only skipped LSNs
		require.Greater(d, uint64(l.From), uint64(d.counts[l.Name]), "%v", keys)
	}
	for _, p := range problems {
		require.True(d, slices.ContainsFunc(report.Lost, func(l adopt.LostRange) bool { return l.ID == p.Log && l.From <= p.From }), "%v: %+v", keys, p)
	}
}

func TestRecoveryFindsEntriesWithoutTheirIndexOrPack(t *testing.T) {
	for name, lose := range map[string]func(d *damaged) []string{
		"compacted index":  func(d *damaged) []string { return d.compacted().Keys() },
		"index of a seal":  func(d *damaged) []string { return []string{d.first.Seal.Index.Key} },
		"pack":             (*damaged).packsAfterCopyingBack,
		"pack and indexes": func(d *damaged) []string { return append(d.packsAfterCopyingBack(), d.lastIndexes()...) },
	} {
		t.Run(name, func(t *testing.T) {
			inDamaged(t, true, func(d *damaged) {
				d.fill()
				d.killAndLose(lose(d))
				report := d.recoverAsAdvised()
				require.Len(d, report.ChainsReindexed, 1)
				require.Empty(d, report.Lost)
				require.Empty(d, report.StatesLost)
				d.gc()
				require.Zero(d, d.account())
				d.appendToAll(nil)
				d.requireOnlyLosses(report)
			})
		})
	}
}

// packsAfterCopyingBack returns the packs of the last chain, and puts back the fragments that they have replaced.
func (d *damaged) packsAfterCopyingBack() []string {
	for _, key := range d.uncollected.Keys(fragment.ChainPrefix(d.last.Epoch)) {
		data, _ := d.uncollected.Object(key)
		d.mem.Put(key, data)
	}
	return d.packs()
}

func TestLossOfAWholeChainCanBeAccepted(t *testing.T) {
	for _, which := range []string{"sealed", "open"} {
		t.Run(which, func(t *testing.T) {
			inDamaged(t, true, func(d *damaged) {
				d.fill()
				e := d.first.Epoch
				if which == "open" {
					e = d.last.Epoch
				}
				d.killAndLose(slices.Concat(d.mem.Keys(fragment.ChainPrefix(e)), d.mem.Keys(fragment.IndexPrefix(e)), d.mem.Keys(fragment.PackPrefix(e))))
				report := d.recoverAsAdvised()
				require.NotEmpty(d, report.Lost)
				require.Positive(d, d.account())
				admin := must(client.DialAdmin(d.Context(), client.Config{Addrs: []string{d.Node(0).Addr()}, Dialer: d.Net.Host(testcluster.ClientHost).Dial}))
				_, err := admin.AcceptLoss(d.Context(), &adminv1.AcceptLossRequest{ChainEpoch: uint64(e)})
				require.NoError(d, errors.Join(err, admin.Close()))
				d.appendToAll(report.StatesLost)
				d.gc()
				d.requireOnlyLosses(&adopt.Report{})
			})
		})
	}
}
