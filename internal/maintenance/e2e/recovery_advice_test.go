package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/offline"
)

func (w *world) verify() *offline.Report {
	return value(offline.Verify(w.Context(), w.bucket(), offline.VerifyOptions{}))
}

// followVerify takes the steps that verify advises until it finds nothing, and returns them.
func (w *world) followVerify(recoverAndStart func()) (steps []offline.Repair) {
	for r := w.verify(); !r.OK(); r = w.verify() {
		w.Logf("%v: %+v", r.Problems, r.Next)
		require.Less(w, len(steps), 12, "the advice goes in a circle: %v", steps)
		steps = append(steps, r.Next.Repair)
		if r.Next.Repair == offline.RepairRecover {
			recoverAndStart()
			continue
		}
		require.Equal(w, offline.RepairAccept, r.Next.Repair)
		if len(w.Up()) == 0 {
			w.Start(0)
		}
		var request adminv1.AcceptLossRequest
		value(fmt.Sscan(r.Next.Args[2], &request.ChainEpoch))
		value(node.AcceptLoss(w.Context(), w.Node(0).Node(), &request))
	}
	return steps
}

func (d *damaged) follow() []offline.Repair { return d.followVerify(func() { d.recoverAsAdvised() }) }

// fragmentsWith returns the fragments that have any of the LSNs [from, to) of a log.
func fragmentsWith(mem *blobtest.Mem, log wpd.LogID, from, to wpd.LSN) []string {
	return slices.DeleteFunc(mem.Keys(fragment.ChainsPrefix()), func(key string) bool {
		data, _ := mem.Object(key)
		return !slices.ContainsFunc(value(fragment.Decode(data)).Directory.Slices, func(s fragment.Slice) bool {
			return s.Log == log && s.First < to && from < s.End()
		})
	})
}

// sealWithout is takeAway, after which a sealer gives the fragments up.
func (d *damaged) sealWithout(keys []string) (putBack func()) {
	putBack = d.takeAway(keys)
	d.restart()
	return putBack
}

// takeAway kills the node and loses some fragments. It returns a function that puts them back.
func (d *damaged) takeAway(keys []string) (putBack func()) {
	require.NotEmpty(d, keys)
	before := d.mem.Clone()
	d.killAndLose(keys)
	return func() {
		for _, key := range keys {
			data, _ := before.Object(key)
			d.mem.Put(key, data)
		}
	}
}

// fiveEntries gives log "a" five fragments in no cut.
func (d *damaged) fiveEntries() wpd.LogID {
	log := d.create("a", wpd.LogConfig{})
	writer := value(log.Writer(d.Context()))
	for range 5 {
		d.counts["a"]++
		value(writer.Append(d.Context(), fmt.Append(nil, d.counts["a"])))
	}
	require.NoError(d, writer.Close())
	return log.ID()
}

func TestFragmentsThatArePutBackLeadToARecovery(t *testing.T) {
	for _, collects := range []string{"never", "before", "before and after", "after"} {
		t.Run("collects "+collects, func(t *testing.T) {
			inDamaged(t, true, func(d *damaged) {
				putBack := d.sealWithout(fragmentsWith(d.mem, d.fiveEntries(), 2, 5))
				if strings.HasPrefix(collects, "before") {
					d.gc()
				}
				putBack()
				if strings.HasSuffix(collects, "after") {
					d.gc()
					d.restart() // so that the collector lists all keys
					d.gc()
				}
				require.Equal(d, 3, d.account())
				require.Equal(d, []offline.Repair{offline.RepairRecover}, d.follow())
				d.gc()
				require.Zero(d, d.account())
				require.Empty(d, d.verify().Problems)
			})
		})
	}
}

// The metadata prove that the first of two lost fragments was there, so it gets a gap, and the log skips LSNs. The
// second has the key of the seal. It is no part of the chain, like any fragment behind a seal.
func TestSkippedLSNsStayLostWhenTheLastFragmentIsPutBack(t *testing.T) {
	inDamaged(t, true, func(d *damaged) {
		id := d.fiveEntries()
		require.NoError(d, d.open("a").Trim(d.Context(), 5))
		putBack := d.takeAway(fragmentsWith(d.mem, id, 4, 6))
		require.NotEmpty(d, d.recoverAsAdvised().Lost)
		putBack()
		steps := d.follow()
		require.Equal(d, []offline.Repair{offline.RepairRecover, offline.RepairAccept}, steps)
		for _, err := range d.open("a").Read(d.Context(), wpd.Earliest) {
			require.ErrorAs(d, err, new(*wpd.DataLossError))
			break
		}
	})
}

func TestTransactionInFragmentsThatArePutBack(t *testing.T) {
	for _, toldLater := range []bool{false, true} {
		for _, commits := range []bool{false, true} {
			t.Run(fmt.Sprint("told later ", toldLater, ", commits ", commits), func(t *testing.T) {
				inRestoreWorld(t, 1, func(w *restoreWorld) { w.putBackTransaction(toldLater, commits) })
			})
		}
	}
}

func (w *restoreWorld) putBackTransaction(toldLater, commits bool) {
	d := &damaged{world: &world{T: w.T, Cluster: w.Cluster.Cluster}, mem: w.Store.(*blobtest.Mem)}
	id := w.create("t", wpd.LogConfig{Dedicated: true}).ID()
	p := w.producer("p")
	transact := func(commit bool) {
		w.transact(p, p.Produce("in a transaction", 0))
		w.transact(p, p.End(commit))
		time.Sleep(time.Second) // the marker is written
	}
	w.append("t", 1)
	transact(commits)
	if toldLater {
		transact(true)
	}
	w.append("t", 3)
	want := w.contents("t").entries
	d.sealWithout(fragmentsWith(d.mem, id, 4, 7))() // the fragment after the marker repeats the state
	value(w.Node(0).Client().RunGC(w.Context()))

	if toldLater {
		require.Equal(w, []offline.Repair{offline.RepairRecover}, d.follow())
		require.Equal(w, want, w.contents("t").entries)
		return
	}
	require.Contains(w, fmt.Sprintf("%+v", d.verify()), "no recovery can use the entries from LSN 4")
	require.Equal(w, []offline.Repair{offline.RepairRecover, offline.RepairAccept}, d.follow())
	require.EqualValues(w, 2, d.verify().AcceptedLost, "the entries outside of the transaction are back")
}

func TestAdviceOfVerifyEnds(t *testing.T) {
	twoChains := func(d *damaged) (first fragment.Epoch) {
		first, _, err := fragment.ParseChainKey(fragmentsWith(d.mem, d.fiveEntries(), 1, 2)[0])
		require.NoError(d, err)
		d.restart()
		d.round([]string{"a"})
		return first
	}
	for problem, damage := range map[string]func(d *damaged){
		"the metadata know the chain's seal to be here": func(d *damaged) {
			e := twoChains(d)
			d.gc()
			key := slices.Max(d.mem.Keys(fragment.ChainPrefix(e)))
			seal, _ := d.mem.Object(key)
			head := value(fragment.DecodeHead(seal))
			head.Kind = fragment.KindFragment
			d.mem.Put(key, slices.Concat(fragment.Encode(head, &fragment.Directory{}).Parts...))
		},
		"is not there": func(d *damaged) { // a gap
			keys := fragmentsWith(d.mem, d.fiveEntries(), 2, 4)
			d.sealWithout(keys)
			d.killAndLose(keys)
		},
		"the chain that held these entries is gone": func(d *damaged) {
			e := twoChains(d)
			d.Kill(0)
			time.Sleep(time.Second) // requests that were on their way end
			for _, prefix := range []string{fragment.ChainPrefix(e), fragment.IndexPrefix(e), "checkpoint", checkpoint.InterimPrefix, metalog.Prefix, fragment.IndexPrefix(checkpoint.GuardEpoch)} {
				d.killAndLose(d.mem.Keys(prefix))
			}
		},
		"the newest objects are missing": func(d *damaged) {
			id := d.fiveEntries()
			require.NoError(d, d.open("a").Trim(d.Context(), 6))
			d.killAndLose(fragmentsWith(d.mem, id, 4, 6))
		},
		"a clone wrote one of them": func(d *damaged) {
			twoChains(d)
			changeNonce(d.mem, slices.Min(d.mem.Keys(fragment.NodesPrefix())), 8)
		},
	} {
		t.Run(problem, func(t *testing.T) {
			inDamaged(t, true, func(d *damaged) {
				damage(d)
				require.Contains(d, fmt.Sprint(d.verify().Problems), problem)
				if strings.HasSuffix(problem, "is gone") {
					require.Equal(d, []adopt.LostRange{{Name: "a", ID: 1, From: 1, To: 6}}, d.recoverAsAdvised().Lost)
				}
				require.LessOrEqual(d, len(d.follow()), 3)
			})
		})
	}
}

// changeNonce replaces the first digits of the nonce in the record of a boot.
func changeNonce(mem *blobtest.Mem, key string, digits int) {
	data, _ := mem.Object(key)
	data = slices.Clone(data)
	_, nonce, _ := strings.Cut(string(data), `"nonce":"`)
	for i := range digits {
		if at := len(data) - len(nonce) + i; data[at] == '0' {
			data[at] = '1'
		} else {
			data[at] = '0'
		}
	}
	mem.Put(key, data)
}

func TestFlippedNonceIsNoClone(t *testing.T) {
	withAndWithoutHistory(t, func(w *copiesWorld) {
		w.append("a", 2)
		value(w.run())
		key := slices.Max(w.target.Keys(fragment.NodesPrefix()))
		intact, _ := w.source.Object(key)
		for _, mem := range []*blobtest.Mem{w.target, w.source} {
			changeNonce(mem, key, 1)
			r := value(offline.Verify(w.Context(), open(mem), offline.VerifyOptions{}))
			require.Empty(w, r.Problems)
			require.True(w, slices.ContainsFunc(r.Notes, func(p offline.Problem) bool { return p.Kind == offline.NoteHistory && p.Object == key }))
			value(w.run())
			mem.Put(key, intact)
		}
	})
}
