package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// journalFiles are a node's files for a chain: one or none.
func (x *journaled) journalFiles(i int, e fragment.Epoch) []string {
	files, err := filepath.Glob(filepath.Join(x.Node(i).Dir, "journal", "*", e.String()+"*"))
	require.NoError(x, err)
	return files
}

func (x *journaled) status(i int) *adminv1.Journals {
	s, err := x.Node(i).Node().Status(x.Context())
	require.NoError(x, err)
	return s.GetJournals()
}

// requireWaits requires that an append stays without an outcome for some time.
func (x *journaled) requireWaits(p *wpd.Pending, d time.Duration) {
	x.Helper()
	select {
	case <-p.Done():
		lsn, err := p.Wait(x.Context())
		x.Fatalf("the append ended with LSN %d, error %v", lsn, err)
	case <-time.After(d):
	}
}

func (x *journaled) requireLSN(p *wpd.Pending, want wpd.LSN) {
	x.Helper()
	lsn, err := p.Wait(x.soon())
	require.NoError(x, err)
	require.Equal(x, want, lsn)
}

// requireLoss reads the first entries, one loss up to next, and the entry there.
func (x *journaled) requireLoss(log *wpd.Log, certain int, next wpd.LSN) {
	x.Helper()
	var got, want []string
	for e, err := range log.Read(x.soon(), wpd.Earliest, wpd.Linearizable()) {
		if loss, ok := errors.AsType[*wpd.DataLossError](err); ok {
			got = append(got, fmt.Sprint("lost ", loss.From, loss.To))
			continue
		}
		require.NoError(x, err)
		got = append(got, fmt.Sprint(e.LSN))
	}
	for i := range certain {
		want = append(want, fmt.Sprint(i+1))
	}
	require.Equal(x, append(want, fmt.Sprint("lost ", certain+1, next), fmt.Sprint(next)), got)
}

// blockSeal leaves the log's chain with one intact journal among the running nodes 1 and 2.
func (x *journaled) blockSeal(damage func(path string) error) fragment.Epoch {
	x.Helper()
	epoch := x.chain().Epoch
	time.Sleep(time.Second) // the slowest member has everything too
	x.Kill(0, 1, 2)
	require.NoError(x, x.Node(1).rest())
	files := x.journalFiles(1, epoch)
	require.Len(x, files, 1)
	require.NoError(x, damage(files[0]))
	x.Start(1, 2)
	x.Await("the sealer to find too few journals", func() bool {
		return slices.ContainsFunc(slices.Concat(x.status(1).GetSealing(), x.status(2).GetSealing()), func(c *adminv1.SealingChain) bool {
			return c.GetChainEpoch() == uint64(epoch) && strings.Contains(c.GetProblem(), "1 intact journals")
		})
	})
	return epoch
}

// Execution 15: all nodes stop at once, and one journal is damaged. It never counts as empty:
// the log waits for the third node, and loses nothing.
func TestJournalDamageNeverCountsAsEmpty(t *testing.T) {
	for name, damage := range map[string]func(string) error{
		"deleted":   os.Remove,
		"truncated": func(path string) error { return os.Truncate(path, 0) },
		"corrupted": func(path string) error {
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			for i := 100; i < len(b); i += 512 {
				b[i] ^= 1
			}
			return os.WriteFile(path, b, 0o600)
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "corrupted" {
				testenv.FullOnly(t, "one kind of damage is enough for the quick run")
			}
			inJournaled(t, 3, nil, func(x *journaled) {
				x.put(5, wpd.DurabilityJournal)
				x.blockSeal(damage)
				p := x.send()
				x.requireWaits(p, 5*time.Second)
				require.Zero(x, x.inBucket())
				x.Start(0)
				x.requireLSN(p, 6)
				x.requireAll(x.log, wpd.Linearizable())
				x.verify()
			})
		})
	}
}

// Execution 15: the syncs of two members fail. The writer seals the chain from its memory.
func TestJournalSyncsFail(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(3, wpd.DurabilityJournal)
		time.Sleep(time.Second)
		failed := make(chan int, 2)
		for _, i := range []int{1, 2} {
			x.Node(i).Disk.Next(func(func() error) error {
				failed <- i
				return errors.New("the disk fails")
			})
		}
		x.put(2, wpd.DurabilityBucket)
		require.Len(x, failed, 2)
		status := x.status(0)
		require.EqualValues(x, 1, status.GetFallbackLogs())
		require.Contains(x, status.GetFallbackReason(), "2 of 3 journals must work")
		x.Await("another journal chain", func() bool { return x.chain().Kind == fsm.KindJournal })
		x.put(1, wpd.DurabilityJournal)
		x.requireAll(x.log)
	})
}

func TestJournalLossIsAccepted(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(2, wpd.DurabilityJournal)
		require.NoError(x, x.log.WaitUploaded(x.soon(), 2))
		x.put(3, wpd.DurabilityJournal)
		_, err := x.Node(1).Node().AcceptJournalLoss(x.soon(), uint64(x.chain().Epoch))
		require.ErrorIs(x, err, wpd.ErrInvalid, "the chain is open")
		epoch := x.blockSeal(os.Remove)
		_, err = x.Node(x.Leader()).Node().RemoveNode(x.soon(), "n1")
		require.ErrorContains(x, err, "keeps a journal of chain", "it may come back with it")

		require.Contains(x, x.sealProblem(1)+x.sealProblem(2), fmt.Sprint("accept-loss ", uint64(epoch)))
		lost, err := x.Node(1).Node().AcceptJournalLoss(x.soon(), uint64(epoch))
		require.NoError(x, err)
		require.Len(x, lost, 1)
		const next = 6 + 1<<32
		require.Equal(x, []any{"a", uint64(6), uint64(next)}, []any{lost[0].GetLogName(), lost[0].GetFromLsn(), lost[0].GetToLsn()})
		require.ErrorAs(x, x.log.WaitUploaded(x.soon(), 6), new(*wpd.DataLossError))
		require.NoError(x, x.log.WaitUploaded(x.soon(), 5), "the journal that is left had it")
		x.requireLSN(x.send(), next) // this writer has lost nothing
		x.requireLoss(x.log, 5, next)
	})
}

// Execution 16: a paused writer wakes after its journals were fenced and deleted, and the members
// have restarted. It acknowledges nothing on the old chain.
func TestJournalOfPausedWriterStaysDeleted(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(3, wpd.DurabilityJournal)
		old := x.chain().Epoch
		zombie, err := x.at(0).Writer(x.soon())
		require.NoError(x, err)
		x.Pause(0)
		late := zombie.AppendAsync(x.Context(), wpd.Entry{Data: []byte("6")}) // its lease still holds
		x.put(1, wpd.DurabilityJournal)
		x.Await("the journals to be deleted", func() bool { return len(x.journalFiles(1, old))+len(x.journalFiles(2, old)) == 0 })
		x.Kill(1, 2)
		x.Start(1, 2)
		x.requireLSN(x.send(), 5)
		x.requireWaits(late, time.Millisecond)
		x.Resume(0)
		x.requireLSN(late, 6)
		x.count++
		require.Empty(x, slices.Concat(x.journalFiles(1, old), x.journalFiles(2, old)))
		x.requireAll(x.log, wpd.Linearizable())
		x.verify()
	})
}

// Execution 17: acknowledged entries are only in journals, and the chain is being sealed. The
// bucket does not prove the tail.
func TestJournalLinearizableReadWaitsForTheSeal(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(3, wpd.DurabilityJournal)
		var held []*blobtest.Rule
		for _, i := range []int{1, 2} {
			held = append(held, x.Node(i).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: fragment.ChainPrefix(x.chain().Epoch), Hang: true}))
		}
		log := x.at(1)
		x.Kill(0)
		x.Await("the sealer's first create", func() bool { return held[0].Hits()+held[1].Hits() > 0 })
		_, err := log.Tail(x.soon(), wpd.Linearizable())
		require.ErrorIs(x, err, wpd.ErrUnavailable)
		_, err = log.Tail(x.soon(), wpd.MaxLag(time.Second))
		require.ErrorIs(x, err, wpd.ErrUnavailable)
		time.AfterFunc(time.Second, func() {
			for _, r := range held {
				r.Release()
			}
		})
		x.requireAll(log, wpd.Linearizable())
	})
}

// Execution 18, first part: appends go on without the bucket, up to the bound.
func TestJournalOutlastsTheBucket(t *testing.T) {
	inJournaled(t, 3, func(_ int, c *node.Config) { c.Log.UploadInterval, c.Log.BufferBytes = 0, 24<<20 }, func(x *journaled) {
		x.put(1, wpd.DurabilityJournal)
		var away []*blobtest.Rule // for all nodes, or the log would move to one that reaches the bucket
		for _, i := range x.All() {
			away = append(away, x.Node(i).Faults.Add(blobtest.Fault{Before: blobtest.ErrFault}))
		}
		for range 12 {
			x.put(1, wpd.DurabilityJournal)
			time.Sleep(time.Second)
		}
		require.Positive(x, away[0].Hits())
		x.requireAll(x.log, wpd.Linearizable())
		require.Greater(x, x.status(0).GetOldestMicros(), uint64(10e6))
		last := x.send()
		if testenv.Full() {
			for range 25 { // one entry in each batch, because the buffer takes only whole batches
				x.count++
				last = x.writer.AppendBatchAsync(x.Context(), []wpd.Entry{{Data: make([]byte, 1<<20)}})
			}
			x.requireWaits(last, 10*time.Second)
			require.InDelta(x, 23<<20, x.status(0).GetNotUploadedBytes(), 1<<20)
		}
		for _, rule := range away {
			rule.Remove()
		}
		x.requireLSN(last, wpd.LSN(x.count))
		require.NoError(x, x.log.WaitUploaded(x.soon(), wpd.LSN(x.count)))
		require.Equal(x, x.count, x.inBucket())
	})
}

// Execution 18, second part: each change happens with entries that are not uploaded.
func TestJournalMembersChange(t *testing.T) {
	t.Parallel()
	inJournaled(t, 5, nil, func(x *journaled) {
		peers := func() (all []int) {
			for _, identity := range x.chain().Journals[1:] {
				all = append(all, int(identity[1]-'1'))
			}
			return all
		}
		step := func(change func()) {
			x.Helper()
			x.put(2, wpd.DurabilityJournal)
			before := x.count
			require.Less(x, x.inBucket(), before)
			change()
			p := x.send()
			x.requireLSN(p, wpd.LSN(x.count)) // a seal may put it into the bucket
			x.put(1, wpd.DurabilityJournal)
			require.GreaterOrEqual(x, x.inBucket(), before)
		}
		step(func() { x.moveTo(1) })
		lost := peers()
		step(func() { x.Kill(lost...) })
		x.Start(lost...)
		step(func() {
			gone := peers()[0]
			x.Remove(gone)
			x.Kill(gone)
		})
		step(func() { // one member is down, and another node can take its place
			old := x.chain().Epoch
			x.Kill(peers()[0])
			x.Await("the chain to be replaced", func() bool {
				p := x.send()
				x.requireLSN(p, wpd.LSN(x.count))
				time.Sleep(time.Second)
				return x.chain().Epoch != old
			})
		})
		x.requireAll(x.log, wpd.Linearizable())
		x.verify()
	})
}

func (x *journaled) recover(c node.RecoverConfig) (preview, done *adopt.Report, err error) {
	x.Helper()
	for _, i := range x.All() {
		require.NoError(x, x.Node(i).rest())
	}
	c.Store, c.DataDir, c.Name = blobstore.New(keepOpen{x.Store}, blobstore.Options{}), x.Node(0).Dir, "n1"
	r, err := node.OpenRecovery(x.Context(), c)
	require.NoError(x, err)
	defer func() { require.NoError(x, r.Close()) }()
	preview, err = r.Look(x.Context())
	require.NoError(x, err)
	done, err = r.Run(x.Context())
	return preview, done, err
}

// Execution 19: a recovery from the bucket alone, just after the log was attached to another
// chain. It reports the loss, and no LSN is used again.
func TestJournalRecoveryFromTheBucketAlone(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(2, wpd.DurabilityJournal)
		x.moveTo(1)
		x.put(1, wpd.DurabilityJournal)
		x.Kill(0, 1, 2)
		x.Wipe(0)
		_, _, err := x.recover(node.RecoverConfig{})
		require.ErrorAs(x, err, new(*recovery.JournalLossError))
		preview, done, err := x.recover(node.RecoverConfig{AcceptJournalLoss: true})
		require.NoError(x, err)
		require.Equal(x, []adopt.LostRange{{Name: "a", ID: x.log.ID(), From: 3}}, done.Lost)
		require.Equal(x, done.Lost, preview.Lost)
		x.Start(0)
		w, err := x.at(0).Writer(x.soon())
		require.NoError(x, err)
		x.requireLSN(w.AppendAsync(x.Context(), wpd.Entry{}), 3+1<<32)
		x.requireLoss(x.at(0), 2, 3+1<<32)
	})
}

func TestJournalRecoveryWithTwoJournals(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(3, wpd.DurabilityJournal)
		x.Kill(0, 1, 2)
		_, _, err := x.recover(node.RecoverConfig{JournalDirs: []string{filepath.Join(x.Node(0).Dir, "journal")}})
		require.ErrorAs(x, err, new(*recovery.JournalLossError), "one journal, given twice")
		_, done, err := x.recover(node.RecoverConfig{JournalDirs: []string{filepath.Join(x.Node(2).Dir, "journal")}})
		require.NoError(x, err)
		require.Empty(x, done.Lost)
		x.Start(0)
		x.requireAll(x.at(0))
		x.verify()
	})
}

// Durability is switched under load, while nodes are killed and space is given back. The audit
// reads through every node, and from the bucket with both decoders.
func TestJournalUnderLoad(t *testing.T) {
	testenv.FullOnly(t, "it takes several seconds of processor time")
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		w := &weather{
			T: t, ledger: NewLedger(*seedFlag, nil), logs: []string{"a", "b"}, ctx: ctx,
			Cluster: New(t, 3, WithSeed(*seedFlag), WithLinks(slowPeers, slowStore), WithConfig(func(i int, c *node.Config) {
				smallChains(i, c)
				c.Log.UploadInterval, c.Log.CutFragments = 200*time.Millisecond, 4
				c.GC = node.GCConfig{Interval: 2 * time.Second, CompactionDelay: time.Second}
			})),
		}
		defer w.loads.Wait()
		defer cancel()
		set := func(name string, d wpd.Durability) {
			log, err := OpenLog(ctx, w.Client(), name)
			require.NoError(t, err)
			require.NoError(t, log.Configure(ctx, func(c *wpd.LogConfig) { c.Durability, c.Dedicated = d, name == "b" }))
		}
		set("b", wpd.DurabilityJournal)
		w.load(Load{Ledger: w.ledger, Logs: w.logs, Anonymous: 1, Named: 1, Conditional: true, Follow: true, Trim: true, Pause: 100 * time.Millisecond}, w.Client())
		const few = 50
		for range 3 {
			for _, d := range []wpd.Durability{wpd.DurabilityJournal, wpd.DurabilityBucket, wpd.DurabilityJournal} {
				set("a", d)
				w.ackedTo("a", few)
			}
			writer := w.Writer("a")
			w.Kill(writer)
			w.ackedTo("a", few)
			w.Start(writer)
			w.AwaitReady()
			w.ackedTo("b", few)
		}
		cancel()
		w.loads.Wait()
		w.loadsAreWell()
		time.Sleep(time.Second) // the last uploads
		_, err := w.Audit(t.Context(), w.ledger, Expect{AcknowledgedMin: 4 * few, Faults: map[string]int{"kill": 1}})
		require.NoError(t, err)
		compacted := false
		w.states(func(s *fsm.State) {
			for c := range s.Chains() {
				compacted = compacted || c.Kind == fsm.KindJournal && slices.ContainsFunc(c.Cuts, fragment.Cut.Compacted)
			}
		})
		require.True(t, compacted, "a journal chain was compacted")
	})
}

func TestLogFromTheTrashShowsItsLostJournals(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(5, wpd.DurabilityJournal)
		epoch := x.blockSeal(os.Remove)
		admin, err := client.DialAdmin(x.soon(), client.Config{Addrs: []string{x.Node(1).Addr()}, Dialer: x.Net.Host(ClientHost).Dial})
		require.NoError(x, err)
		defer admin.Close() //nolint:errcheck // the test has checked all calls
		require.ErrorIs(x, admin.DeleteTopic(x.soon(), "a", 0), wpd.ErrUncertain, "it is deleted, but the chain has no seal")
		_, err = x.Node(1).Node().AcceptJournalLoss(x.soon(), uint64(epoch))
		require.NoError(x, err)

		_, err = x.Node(1).Client().RestoreTrash(x.soon(), wpd.TrashRestore{Name: "a"})
		require.NoError(x, err)
		out, err := x.at(1).Writer(x.soon())
		require.NoError(x, err)
		_, err = out.Append(x.soon(), nil)
		require.NoError(x, errors.Join(err, out.Close()))
		x.requireLoss(x.at(1), 5, 6+1<<32)
	})
}
