package e2e

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/offline"
)

// inTwoChains gives the logs a and c two entries on one chain, and a third on the next, c's in its last fragment.
func inTwoChains(t *testing.T, script func(d *damaged, c wpd.LogID)) {
	config := func(c *node.Config) {
		c.Log.ScrubBytesPerSec = -1
		c.GC.Interval = -1
	}
	inWorld(t, 1, config, func(w *world) {
		d := &damaged{world: w, mem: w.Store.(*blobtest.Mem)}
		d.create("a", wpd.LogConfig{})
		c := d.create("c", wpd.LogConfig{}).ID()
		d.appendTo("a", "c", "a", "c")
		d.Stop(0)
		d.Start(0)
		d.appendTo("a", "c")
		script(d, c)
	})
}

func (d *damaged) appendTo(names ...string) {
	for _, name := range names {
		d.append(d.openAt0(name))
	}
}

// loseAttachRecord loses the fragments that attach a log for the second time, and those with its third entry.
func (d *damaged) loseAttachRecord(log wpd.LogID) {
	d.loseKeys(fragmentsWith(d.mem, log, 3, 4))
	for _, key := range d.mem.Keys(fragment.ChainsPrefix()) {
		attached := value(fragment.Decode(d.objectAt(key))).Directory.Attached
		if slices.ContainsFunc(attached, func(a fragment.Attached) bool { return a.Log == log && a.First == 3 }) {
			d.loseKeys([]string{key})
		}
	}
}

func (d *damaged) loseKeys(keys []string) {
	for _, key := range keys {
		require.True(d, d.mem.Lose(key), key)
	}
}

func (d *damaged) loseCheckpoints() {
	d.loseKeys(slices.Concat(d.mem.Keys("checkpoint"), d.mem.Keys(checkpoint.InterimPrefix)))
}

// endWithOneLoss requires that only c's third entry is lost, and that verify and backup agree on its acceptance.
func (d *damaged) endWithOneLoss() {
	require.EqualValues(d, 1, d.verify().Lost)
	require.Equal(d, []offline.Repair{offline.RepairAccept}, d.follow())
	require.Equal(d, 1, d.account())
	value(d.backUpTo(blobtest.NewMem()))
	require.Empty(d, d.recoverAsAdvised().Lost, "an accepted loss is not reported again")
}

func TestStayWithoutAttachRecordBeginsWhereTheOneBeforeEnds(t *testing.T) {
	for _, killed := range []bool{false, true} {
		for _, checkpoints := range []bool{false, true} {
			t.Run(fmt.Sprint("killed ", killed, ", checkpoints ", checkpoints), func(t *testing.T) {
				inTwoChains(t, func(d *damaged, c wpd.LogID) {
					if killed {
						d.appendTo("a") // its fragment tells what the one before had
						d.Kill(0)
					} else {
						d.Stop(0)
					}
					time.Sleep(time.Second) // requests that were on their way end
					d.Wipe(0)
					d.loseAttachRecord(c)
					if !checkpoints {
						d.loseCheckpoints()
					}
					preview, report, err := d.recover(node.RecoverConfig{})
					require.NoError(d, err)
					require.Equal(d, []adopt.LostRange{{Name: "c", ID: c, From: 3, To: 4}}, report.Lost)
					require.Equal(d, report.Lost, preview.Lost)
					d.endWithOneLoss()
				})
			})
		}
	}
}

func TestRecoveryUncoversWhatAnEarlierOneHasHidden(t *testing.T) {
	inTwoChains(t, func(d *damaged, c wpd.LogID) {
		d.appendTo("a")
		d.Stop(0)
		d.Wipe(0)
		d.loseAttachRecord(c)
		s, _, err := checkpoint.Newest(d.Context(), d.bucket())
		require.NoError(d, err)
		l, _ := s.Log(c)
		hiding := *l.Unpacked()
		hiding.Extents = slices.Clone(hiding.Extents)
		require.Len(d, hiding.Extents, 2)
		hiding.Extents[0].End, hiding.Extents[1].First = 1, 1
		require.NoError(d, value(s.Apply(s.AppliedIndex()+1, fsm.NewDeletePartition(c))).Err)
		require.NoError(d, value(s.Apply(s.AppliedIndex()+1, fsm.NewAdoptLog(hiding))).Err)
		value(checkpoint.Write(d.Context(), d.bucket(), s))

		require.Equal(d, offline.RepairRecover, d.verify().Next.Repair)
		_, report, err := d.recover(node.RecoverConfig{})
		require.NoError(d, err)
		require.Equal(d, []adopt.LostRange{{Name: "c", ID: c, From: 3, To: 4}}, report.Lost)
		d.endWithOneLoss()
	})
}

func TestRecoveryIsAdvisedWithTheNewestMetadata(t *testing.T) {
	inTwoChains(t, func(d *damaged, _ wpd.LogID) {
		target := blobtest.NewMem()
		value(d.backUpTo(target))
		d.Kill(0)
		time.Sleep(time.Second) // requests that were on their way end
		d.loseCheckpoints()
		d.mem.Put(keys.StoreObject, nil)
		r := d.verify()
		require.Contains(d, fmt.Sprint(r.Problems), "name no key store")
		require.Equal(d, []string{"cluster", "recover"}, r.Next.Args)
		require.Contains(d, r.Next.Text, "data directory or a backup saves the names")
		require.NoError(d, r.SearchBackup(d.Context(), "mem://copy", open(keepOpen{target}), d.bucket()))
		require.Equal(d, []string{"cluster", "recover", "--from", "mem://copy"}, r.Next.Args)
	})
}

func TestFirstBackupToATargetReachesTheBucket(t *testing.T) {
	inTwoChains(t, func(d *damaged, c wpd.LogID) {
		d.appendTo("a")
		first := &adminv1.LastBackup{TimeMicros: time.Now().UnixMicro(), Target: "s3://copy", Incarnation: 1}
		require.NoError(d, d.Node(0).Node().RecordBackup(d.Context(), &adminv1.RecordBackupRequest{ClusterId: d.verify().Cluster, Backup: first}))
		time.Sleep(5 * time.Second) // an interim checkpoint is written
		d.Kill(0)
		d.loseAttachRecord(c)
		require.Equal(d, []string{"verify", "--backup", first.Target}, d.verify().Next.Args)
	})
}

// No index is left, so the recovery skips LSNs for c, of which a trim then drops the first.
func TestSkippedLSNsAreNotCountedAsEntries(t *testing.T) {
	inTwoChains(t, func(d *damaged, c wpd.LogID) {
		d.appendTo("c")
		d.Stop(0)
		d.Wipe(0)
		last := fragmentsWith(d.mem, c, 4, 5)
		d.loseKeys(append(d.mem.Keys(fragment.IndexPrefix(chainOfFragment(last[0]))), last...))
		d.loseCheckpoints()
		_, report, err := d.recover(node.RecoverConfig{})
		require.NoError(d, err)
		require.Contains(d, report.Lost, adopt.LostRange{Name: "c", ID: c, From: 4})
		d.Start(0)
		require.NoError(d, d.openAt0("c").Trim(d.Context(), 6))
		d.Stop(0)
		require.Zero(d, d.verify().Lost)
		require.Equal(d, []offline.Repair{offline.RepairAccept}, d.follow())
		value(d.backUpTo(blobtest.NewMem()))
	})
}
