package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/visibility"
)

func (w *world) dialAdmin() *client.Admin {
	a, err := client.DialAdmin(w.Context(), client.Config{Addrs: []string{w.Node(0).Addr()}, Dialer: w.Net.Host(testcluster.ClientHost).Dial})
	require.NoError(w, err)
	w.T.Cleanup(func() { require.NoError(w, a.Close()) })
	return a
}

// commit appends to the logs x and y in one transaction.
func (w *world) commit(id string, sequence uint64) error {
	ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
	defer cancel()
	entries := []wpd.Entry{{Data: []byte("both")}}
	parts := []wpd.Part{{Log: w.openAt0("x"), Entries: entries}, {Log: w.openAt0("y"), Entries: entries}}
	_, err := w.Node(0).Client().AppendAtomic(ctx, wpd.Atomic{ID: id, Sequence: sequence, Parts: parts})
	return err
}

func (w *world) objectAt(key string) []byte {
	b, _, err := w.Store.ReadRange(w.Context(), key, 0, fragment.ObjectBytesMax)
	require.NoError(w, err)
	return b
}

// loseNewestWith restarts the node without the newest fragment that has a text, and returns that fragment.
func (w *world) loseNewestWith(text string) (key string, was []byte) {
	time.Sleep(time.Second)
	w.Kill(0)
	w.Start(0)
	w.Kill(0)
	for _, key := range slices.Backward(w.keys(fragment.ChainsPrefix())) {
		if b := w.objectAt(key); bytes.Contains(b, []byte(text)) {
			require.NoError(w, w.bucket().Delete(w.Context(), key))
			w.Start(0)
			return key, b
		}
	}
	w.Fatalf("no fragment has %q", text)
	return "", nil
}

func (w *world) backUpTo(target *blobtest.Mem) (*backup.Report, error) {
	return node.Backup(w.Context(), w.Node(0).Node(), node.BackupConfig{ToStore: open(keepOpen{target})})
}

func (w *world) problemsOfBucket() []offline.Problem {
	report, err := offline.Verify(w.Context(), w.bucket(), offline.VerifyOptions{})
	require.NoError(w, err)
	return report.Problems
}

func TestShardOfTransactionsAtALossStopsOnlyItsIDs(t *testing.T) {
	const damaged, intact = "the-damaged-id", "another"
	require.NotEqual(t, txncoordinator.ShardOf(damaged), txncoordinator.ShardOf(intact))
	inWorld(t, 1, withoutCycles, func(w *world) {
		w.append(w.create("a", wpd.LogConfig{}))
		w.create("x", wpd.LogConfig{})
		w.create("y", wpd.LogConfig{})
		require.NoError(w, w.commit(damaged, 1))
		key, was := w.loseNewestWith(damaged)
		require.ErrorContains(w, w.commit(damaged, 2), "wpd verify")
		require.NoError(w, w.commit(intact, 1))

		target := blobtest.NewMem()
		report, err := w.backUpTo(target)
		require.ErrorAs(w, err, new(*backup.DamageError))
		require.True(w, slices.ContainsFunc(report.Logs, func(l backup.Range) bool { return l.Log == "a" && l.End == 2 }))

		admin := w.dialAdmin()
		_, err = admin.CreateTopic(w.Context(), &logv1.CreateTopicRequest{Name: "topic", Partitions: 2})
		require.NoError(w, err)
		_, err = admin.ForkTopic(w.Context(), &logv1.ForkTopicRequest{Source: "topic", Name: "fork"})
		require.NoError(w, err)

		page, err := admin.ListTransactions(w.Context(), &logv1.ListTransactionsRequest{})
		require.NoError(w, err)
		require.Len(w, page.GetTransactions(), 1)
		require.True(w, page.GetMore())
		_, err = admin.ListTransactions(w.Context(), &logv1.ListTransactionsRequest{After: intact})
		require.ErrorContains(w, err, "wpd verify")

		require.NoError(w, w.bucket().Create(w.Context(), key, was))
		time.Sleep(lossCycle)
		require.NoError(w, w.commit(damaged, 2))
		_, err = w.backUpTo(target)
		require.NoError(w, err)
	})
}

func TestGroupsWaitAtALoss(t *testing.T) {
	const damaged, intact = "the-damaged-group", "intact"
	require.NotEqual(t, groups.ShardOf(damaged), groups.ShardOf(intact))
	for _, accept := range []bool{false, true} {
		inWorld(t, 1, withoutCycles, func(w *world) {
			log := w.create("a", wpd.LogConfig{})
			for range 3 {
				w.append(log)
			}
			admin := w.dialAdmin()
			reset := func(group string, offset int64) error {
				ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
				defer cancel()
				_, err := admin.Groups().ResetGroup(ctx, &logv1.ResetGroupRequest{
					Name: group, To: &logv1.ResetGroupRequest_Offset{Offset: offset}, Topics: []*logv1.TopicPartitions{{Topic: "a"}},
				})
				return err
			}
			require.NoError(w, reset(damaged, 1))
			require.NoError(w, reset(damaged, 2))
			key, was := w.loseNewestWith(damaged)
			admin = w.dialAdmin()
			require.ErrorContains(w, reset(damaged, 3), "wpd verify")
			require.NoError(w, reset(intact, 1))
			list, err := admin.Groups().ListGroups(w.Context(), &logv1.ListGroupsRequest{})
			require.NoError(w, err)
			require.Len(w, list.GetGroups(), 1)
			require.Contains(w, fmt.Sprint(list.GetUnavailable()), "wpd verify")

			want := int64(2)
			if accept {
				want = 1
				_, err = node.AcceptLoss(w.Context(), w.Node(0).Node(), &adminv1.AcceptLossRequest{ChainEpoch: uint64(chainOfFragment(key))})
			} else {
				err = w.bucket().Create(w.Context(), key, was)
			}
			require.NoError(w, err)
			time.Sleep(lossCycle)
			got, err := admin.Groups().GetGroup(w.Context(), &logv1.GetGroupRequest{Name: damaged})
			require.NoError(w, err)
			require.Equal(w, want, got.GetGroup().GetTopics()[0].GetPartitions()[0].GetOffset())
			require.NoError(w, reset(damaged, 3))
		})
	}
}

func journalShards(c *node.Config) {
	withoutCycles(c)
	c.JournalCopies = 1
	c.Kafka.GroupJournal = true
	c.Log.UploadInterval = time.Second
}

// fillJournalChain writes the log a and a shard of transactions. It returns the fragments with the entries of a.
func (w *world) fillJournalChain() (fragments []string) {
	log := w.create("a", journalLog)
	w.create("x", wpd.LogConfig{})
	w.create("y", wpd.LogConfig{})
	w.append(log)
	require.NoError(w, w.commit("id", 1))
	time.Sleep(3 * time.Second)
	info, err := log.Info(w.Context())
	require.NoError(w, err)
	for range 4 {
		w.append(log)
		time.Sleep(3 * time.Second)
		fragments = append(fragments, slices.Max(w.keys(fragment.ChainPrefix(info.Extents[0].Chain))))
	}
	return fragments
}

// giveUpJournals removes the journals of the stopped node, and accepts that on the running node or in a recovery.
func (w *world) giveUpJournals(e fragment.Epoch, recovery bool) {
	if recovery {
		w.Wipe(0)
		_, _, err := w.recover(node.RecoverConfig{AcceptJournalLoss: true})
		require.NoError(w, err)
		w.Start(0)
		return
	}
	w.startWithoutJournal(e)
	lost, err := w.Node(0).Node().AcceptJournalLoss(w.Context(), uint64(e))
	require.NoError(w, err)
	require.NotEmpty(w, lost)
}

func (w *world) startWithoutJournal(e fragment.Epoch) {
	files, err := filepath.Glob(filepath.Join(w.Node(0).Dir, "journal", "*", e.String()+"*"))
	require.NoError(w, err)
	require.NotEmpty(w, files)
	for _, file := range files {
		require.NoError(w, os.Remove(file))
	}
	w.Start(0)
}

// giveUpJournalsWithoutRanges marks only the chain, as releases before 0.7.0 did. The call ends before it records the
// lost ranges, because the seal hangs.
func (w *world) giveUpJournalsWithoutRanges(e fragment.Epoch) {
	w.startWithoutJournal(e)
	n := w.Node(0)
	seal := n.Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: fragment.ChainPrefix(e), Hang: true})
	soon, cancel := context.WithTimeout(w.Context(), time.Second)
	defer cancel()
	require.Error(w, errorOf(n.Node().AcceptJournalLoss(soon, uint64(e))))
	seal.Release()
	w.Await("the seal", func() (sealed bool) {
		node.MemberOf(n.Node()).View(func(s *fsm.State) {
			c, _ := s.Chain(e)
			sealed = c.State == fsm.ChainSealed
		})
		return sealed
	})
	log := w.openAt0("a").ID()
	node.MemberOf(n.Node()).View(func(s *fsm.State) { require.Empty(w, visibility.AcceptedLosses(s, log)) })
}

func TestLossOfJournalsIsAcceptedOnce(t *testing.T) {
	for name, giveUp := range map[string]func(*world, fragment.Epoch){
		"running":        func(w *world, e fragment.Epoch) { w.giveUpJournals(e, false) },
		"recovery":       func(w *world, e fragment.Epoch) { w.giveUpJournals(e, true) },
		"without ranges": (*world).giveUpJournalsWithoutRanges,
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, journalShards, func(w *world) {
				fragments := w.fillJournalChain()
				w.Kill(0)
				giveUp(w, chainOfFragment(fragments[0]))
				_, err := w.backUpTo(blobtest.NewMem())
				require.NoError(w, err)
				w.gc()
				require.Empty(w, w.problemsOfBucket())
				require.NoError(w, w.commit("id", 2))
			})
		})
	}
}

// The shard is not written after the loss.
func TestUpgradeKeepsAShardThatHasLostItsJournals(t *testing.T) {
	inWorld(t, 1, journalShards, func(w *world) {
		fragments := w.fillJournalChain()
		admin := w.dialAdmin()
		_, err := admin.Groups().ResetGroup(w.Context(), &logv1.ResetGroupRequest{
			Name: "group", To: &logv1.ResetGroupRequest_Offset{Offset: 2}, Topics: []*logv1.TopicPartitions{{Topic: "a"}},
		})
		require.NoError(w, err)
		time.Sleep(3 * time.Second)
		w.Kill(0)
		w.giveUpJournalsWithoutRanges(chainOfFragment(fragments[0]))
		_, err = w.dialAdmin().Groups().GetGroup(w.Context(), &logv1.GetGroupRequest{Name: "group"})
		require.NoError(w, err)
	})
}

func TestLossOfJournalsGivesUpNoFragment(t *testing.T) {
	for _, c := range []struct {
		lost     int
		recovery bool
	}{{1, false}, {1, true}, {3, false}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			inWorld(t, 1, journalShards, func(w *world) {
				noCuts := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "index/", Hang: true})
				key := w.fillJournalChain()[c.lost]
				target := blobtest.NewMem()
				_, err := w.backUpTo(target)
				require.NoError(w, err)
				whole := w.objectAt(key)
				w.Kill(0)
				require.NoError(w, w.bucket().Delete(w.Context(), key))
				noCuts.Remove()
				w.giveUpJournals(chainOfFragment(key), c.recovery)
				require.Equal(w, fragment.KindGap, value(fragment.DecodeHead(w.objectAt(key))).Kind)
				if c.lost == 1 { // nothing shows that the last fragment was in the bucket
					require.True(w, slices.ContainsFunc(w.problemsOfBucket(), func(p offline.Problem) bool { return p.Object == key }))
				}
				if !c.recovery {
					_, err = w.backUpTo(target)
					require.Equal(w, c.lost == 1, err != nil, "%v", err)
					kept, _ := target.Object(key)
					require.Equal(w, whole, kept)
				}
			})
		})
	}
}

func TestBasesAddNoReadOfASmallDeadObject(t *testing.T) {
	inLossWorld(t, -1, func(w *lossWorld) {
		w.create("table", byKey)
		w.put("table", "a=1 a=2")
		require.NoError(w, w.gc())
		require.Positive(w, infoOf(w.T, w.log("table")).Cleaning.To)
		w.create("plain", wpd.LogConfig{})
		dead := w.put("plain", "a b c")
		require.NoError(w, w.log("plain").Trim(w.Context(), 4))
		faults := blobtest.NewFaults(w.mem)
		w.cfg.Store = blobstore.New(faults, blobstore.Options{})
		w.restart()
		reads := make(chan string, 1<<16)
		faults.Hook(func(_ context.Context, op blobtest.Op) error {
			if op.Kind == blobtest.Read && op.Offset == 0 && op.Key == dead[1] {
				reads <- op.Key
			}
			return nil
		})
		require.NoError(w, w.gc())
		require.NotContains(w, w.mem.Keys(""), dead[1])
		require.Len(w, reads, 1)
	})
}

func chainOfFragment(key string) fragment.Epoch {
	e, _, err := fragment.ParseChainKey(key)
	return value(e, err)
}
