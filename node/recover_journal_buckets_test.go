package node_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// storesOf returns connections to journal buckets that no kill cuts off.
func storesOf(zones ...*zonalBucket) (stores []*blobstore.Bucket) {
	for _, z := range zones {
		faults := blobtest.NewFaults(z.mem)
		faults.Hook(func(ctx context.Context, _ blobtest.Op) error {
			if z.lost.Load() {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		stores = append(stores, blobstore.New(faults, blobstore.Options{}))
	}
	return stores
}

// lateUploads is a stateless node with three journal buckets, which alone hold its last entries.
type lateUploads struct {
	*statelessBucket
	*journalWriter
	zones []*zonalBucket
	first *instance
}

func startLateUploads(t *testing.T, b *statelessBucket) *lateUploads {
	b.config.Log.UploadInterval = 10 * time.Minute
	d := &lateUploads{statelessBucket: b, journalWriter: &journalWriter{t: t}, zones: newZonalBuckets(3)}
	d.first = b.startWithZones(d.zones...)
	d.moveTo(d.first)
	require.Equal(t, wpd.DurabilityJournal, d.put(20))
	time.Sleep(time.Second)
	info, err := openLog(t, d.first.Client(), "fast").Info(t.Context())
	require.NoError(t, err)
	require.NotZero(t, info.NotUploaded)
	return d
}

func (d *lateUploads) memberKeys() (all [][]string) {
	for _, z := range d.zones {
		all = append(all, z.mem.Keys(""))
	}
	return all
}

// requireGoesOn starts a node, which must have all entries, acknowledge from the journal buckets, and sweep them.
func (d *lateUploads) requireGoesOn(t *testing.T) {
	t.Helper()
	in := d.startWithZones(d.zones...)
	require.Equal(t, d.entries, in.get(t, "fast"))
	w, err := openLog(t, in.Client(), "fast").Writer(t.Context())
	require.NoError(t, err)
	d.journalWriter.writer = w
	require.Equal(t, wpd.DurabilityJournal, d.put(2))
	time.Sleep(time.Minute)
	require.NoError(t, in.Close())
	for _, z := range d.zones {
		require.Empty(t, z.mem.Keys("open/"))
	}
	d.requireWhole()
}

func dryRun(t *testing.T, c node.RecoverConfig) *adopt.Report {
	t.Helper()
	c.DryRun = true
	r, err := node.OpenRecovery(t.Context(), c)
	require.NoError(t, err)
	report, err := r.Look(t.Context())
	require.NoError(t, err)
	require.NoError(t, r.Close())
	return report
}

func TestRecoveryTakesEntriesFromJournalBuckets(t *testing.T) {
	for name, damage := range map[string]func(*testing.T, *lateUploads, *node.RecoverConfig){
		"nothing else":   func(*testing.T, *lateUploads, *node.RecoverConfig) {},
		"a zone is lost": func(_ *testing.T, d *lateUploads, _ *node.RecoverConfig) { d.zones[0].lost.Store(true) },
		"cluster.json":   func(_ *testing.T, d *lateUploads, _ *node.RecoverConfig) { d.lose(fragment.ClusterKey) },
		"to a data directory": func(t *testing.T, _ *lateUploads, c *node.RecoverConfig) {
			c.Stateless = false
			c.DataDir = t.TempDir()
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d := startLateUploads(t, newStatelessBucket(t))
				d.first.kill()
				d.requireWhole()
				d.zones[1].mem.Put(fmt.Sprintf("open/%016x-%x", 1000, make([]byte, len(fragment.Nonce{}))), []byte("of a grant that the metadata have lost"))
				c := node.RecoverConfig{Store: d.direct(), Stateless: true, JournalStores: storesOf(d.zones...)}
				damage(t, d, &c)
				before := d.memberKeys()
				preview := dryRun(t, c)
				require.Equal(t, before, d.memberKeys())
				require.Empty(t, preview.Lost)
				report := d.recover(c)
				require.Equal(t, preview.Logs, report.Logs)
				require.Equal(t, c.Stateless, report.JournalBucketsNeeded)
				c.JournalStores = nil
				require.Empty(t, d.recover(c).JournalsDropped, "a second recovery needs no journal buckets")
				d.zones[0].lost.Store(false)
				d.requireGoesOn(t)
			})
		})
	}
}

func TestRecoveryFindsJournalBucketsWithoutMetadata(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startLateUploads(t, newStatelessBucket(t))
		d.first.kill()
		for _, key := range d.mem.Keys("") {
			if !strings.HasPrefix(key, fragment.ChainsPrefix()) {
				d.mem.Lose(key)
			}
		}
		_, err := d.tryRecover(t.Context(), node.RecoverConfig{Store: d.direct(), Stateless: true})
		require.ErrorContains(t, err, "does not name store-3")
		report := d.recover(node.RecoverConfig{Stateless: true, JournalStores: storesOf(d.zones...)})
		require.Equal(t, "none", report.Base)
		in := d.startWithZones(d.zones...)
		require.Equal(t, d.entries, in.get(t, "fast"))
		require.NoError(t, in.Close())
	})
}

func TestRecoveryWithTooFewJournalBuckets(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startLateUploads(t, newStatelessBucket(t))
		d.first.kill()
		d.zones[0].lost.Store(true)
		d.zones[1] = newZonalBuckets(1)[0]
		c := node.RecoverConfig{Store: d.direct(), Stateless: true, JournalStores: storesOf(d.zones...)}
		require.True(t, dryRun(t, c).JournalBucketsMissing)
		before := d.mem.Keys("")
		_, err := d.tryRecover(t.Context(), c)
		var short *recovery.JournalLossError
		require.ErrorAs(t, err, &short)
		require.True(t, short.InBuckets)
		require.Regexp(t, "store-1.*store-2", err.Error())
		require.Equal(t, before, d.mem.Keys(""))

		c.AcceptJournalLoss = true
		report, err := d.tryRecover(t.Context(), c)
		require.NoError(t, err)
		require.Len(t, report.Lost, 1)
		require.EqualValues(t, len(d.entries)+1, report.Lost[0].From, "the bucket that is left has every entry")
		require.Empty(t, d.zones[1].mem.Keys(""), "a recovery claims nothing")
		in := d.startWithZones(d.zones...)
		d.moveTo(in)
		require.Equal(t, wpd.DurabilityJournal, d.put(1))
		require.NoError(t, in.Close())
		d.requireWhole()
	})
}

func TestRecoveryDoesNotGiveUpJournalBucketsThatFailMeanwhile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startLateUploads(t, newStatelessBucket(t))
		d.first.kill()
		main := blobtest.NewFaults(d.mem)
		main.Hook(func(context.Context, blobtest.Op) error {
			fenced := strings.Contains(fmt.Sprint(d.memberKeys()), "/stop")
			for _, z := range d.zones {
				z.lost.Store(fenced)
			}
			return nil
		})
		c := node.RecoverConfig{Store: blobstore.New(main, blobstore.Options{}), Stateless: true, JournalStores: storesOf(d.zones...)}
		_, err := d.tryRecover(t.Context(), c)
		require.ErrorContains(t, err, "read the journal buckets")
		for _, z := range d.zones {
			z.lost.Store(false)
		}
		d.recover(c)
		d.requireGoesOn(t)
	})
}

func TestRecoveryFencesRunningWriterInJournalBuckets(t *testing.T) {
	for _, how := range []string{"busy", "cut off from the bucket", "sealed and swept since the look"} {
		t.Run(how, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				b := newStatelessBucket(t)
				b.config.Log.UploadInterval = 100 * time.Millisecond
				d := &lateUploads{statelessBucket: b, journalWriter: &journalWriter{t: t}, zones: newZonalBuckets(3)}
				old := b.startWithZones(d.zones...)
				d.moveTo(old)
				d.put(20)
				resume := func() {}
				if how == "cut off from the bucket" {
					resume = old.pause()
				}
				writes := how != "sealed and swept since the look"
				var overdue atomic.Bool // the recovery has ended a while ago
				acknowledged := make(chan int)
				go func() {
					n := len(d.entries)
					for ; writes && !overdue.Load(); n++ {
						time.Sleep(30 * time.Millisecond)
						if _, err := d.journalWriter.writer.Append(t.Context(), fmt.Append(nil, "entry ", n)); err != nil {
							break
						}
					}
					acknowledged <- n
				}()
				r, err := node.OpenRecovery(t.Context(), node.RecoverConfig{
					Store: blobstore.New(blobtest.LikeS3(b.mem, 99), blobstore.Options{}), Stateless: true, JournalStores: storesOf(d.zones...),
				})
				require.NoError(t, err)
				preview, err := r.Look(t.Context())
				require.NoError(t, err)
				require.Empty(t, preview.Lost)
				require.Empty(t, preview.JournalsMissing)
				if how == "sealed and swept since the look" {
					require.NoError(t, old.Close())
					require.Empty(t, d.zones[0].mem.Keys("open/"))
				}
				report, err := r.Run(t.Context())
				require.NoError(t, err)
				require.NoError(t, r.Close())
				require.Empty(t, report.Lost)
				resume()
				defer time.AfterFunc(time.Minute, func() { overdue.Store(true) }).Stop()
				n := <-acknowledged
				require.False(t, overdue.Load(), "the writer was stopped")
				old.kill()

				in := b.startWithZones(d.zones...)
				got := in.get(t, "fast")
				require.GreaterOrEqual(t, len(got), n)
				for i, entry := range got {
					require.Equal(t, fmt.Sprint("entry ", i), entry)
				}
				require.NoError(t, in.Close())
				d.entries = got
				d.requireGoesOn(t)
			})
		})
	}
}

func TestRecoveryOfCopyLeavesJournalBuckets(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startLateUploads(t, newStatelessBucket(t))
		d.first.kill()
		for _, z := range d.zones { // the buckets of tests have no URL
			identity, _ := z.mem.Object(bucketjournal.IdentityKey)
			z.mem.Put(bucketjournal.IdentityKey, bytes.Replace(identity, []byte(`"bucket": ""`), []byte(`"bucket": "s3://original"`), 1))
		}
		before := d.memberKeys()
		c := node.RecoverConfig{Store: d.direct(), Stateless: true, JournalStores: storesOf(d.zones...), AcceptJournalLoss: true}
		_, err := node.OpenRecovery(t.Context(), c)
		require.ErrorContains(t, err, "may be a copy")
		own := newZonalBuckets(3)
		c.JournalStores = storesOf(own...)
		report, err := d.tryRecover(t.Context(), c)
		require.NoError(t, err)
		require.NotEmpty(t, report.Lost)
		require.ErrorContains(t, d.open(d.connectZones(d.zones)), "may be a copy")
		in := d.startWithZones(own...)
		d.moveTo(in)
		require.Equal(t, wpd.DurabilityJournal, d.put(1))
		require.NoError(t, in.Close())
		require.Equal(t, before, d.memberKeys())
	})
}

func TestBackupOfNodeWithJournalBuckets(t *testing.T) {
	for _, where := range []string{"another bucket", "the backup", "the own bucket"} {
		t.Run(where, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d := startLateUploads(t, newStatelessBucket(t))
				copied := newStatelessBucket(t)
				saved := len(d.entries)
				load := make(chan wpd.Durability)
				go func() { load <- d.put(300) }()
				_, err := node.Backup(t.Context(), d.first.Node, node.BackupConfig{ToStore: copied.direct()})
				require.NoError(t, err)
				require.Equal(t, wpd.DurabilityJournal, <-load)
				d.put(1)
				d.first.kill()

				c := node.RecoverConfig{FromStore: copied.direct(), Stateless: true, JournalStores: storesOf(d.zones...)}
				restored := newStatelessBucket(t)
				switch where {
				case "the own bucket":
					d.lose(d.mem.Keys(fragment.ChainsPrefix())[1])
					require.Empty(t, d.recover(c).OriginalJournalBuckets)
					d.requireGoesOn(t)
					return
				case "the backup":
					restored = copied
					c.FromStore = nil
				}
				before := d.memberKeys()
				c.Store = restored.direct()
				_, err = node.OpenRecovery(t.Context(), c)
				require.ErrorContains(t, err, "made from a backup")
				c.JournalStores = nil
				report := restored.recover(c)
				require.Equal(t, []string{"store-1", "store-2", "store-3"}, report.OriginalJournalBuckets)
				require.True(t, report.JournalBucketsNeeded)
				require.ErrorContains(t, restored.open(restored.connectZones(d.zones)), "made from a backup")

				own := newZonalBuckets(3)
				restored.config.Log = d.config.Log
				in := restored.startWithZones(own...)
				got := in.get(t, "fast")
				require.GreaterOrEqual(t, len(got), saved)
				require.Equal(t, d.entries[:len(got)], got)
				require.Equal(t, before, d.memberKeys())

				// The restored deployment can itself be recovered.
				next := &lateUploads{statelessBucket: restored, journalWriter: &journalWriter{t: t, entries: got}, zones: own}
				next.moveTo(in)
				require.Equal(t, wpd.DurabilityJournal, next.put(3))
				in.kill()
				restored.recover(node.RecoverConfig{Stateless: true, JournalStores: storesOf(own...)})
				next.requireGoesOn(t)
			})
		})
	}
}

func TestConversionWithJournalBuckets(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startLateUploads(t, newStatelessBucket(t))
		d.first.kill()
		dir := t.TempDir()
		var short *recovery.JournalLossError
		require.ErrorAs(t, d.refusesToConvert(dir, false), &short)
		_, err := node.Convert(t.Context(), node.ConvertConfig{Store: d.direct(), DataDir: dir, JournalStores: storesOf(d.zones...)})
		require.NoError(t, err)
		d.useDir(dir)
		d.requireGoesOn(t)
		d.convert(dir, true) // after a clean stop, the last opening shows the journal buckets
		d.requireGoesOn(t)
	})
}

func TestConversionFromDisksToJournalBuckets(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := &lateUploads{statelessBucket: newStatelessBucket(t), journalWriter: &journalWriter{t: t}, zones: newZonalBuckets(2)}
		dir := t.TempDir()
		d.useDir(dir)
		d.config.JournalCopies = 1
		in := d.start()
		d.moveTo(in)
		require.Equal(t, wpd.DurabilityJournal, d.put(3))
		require.NoError(t, in.Close())
		require.ErrorContains(t, d.refusesToConvert(dir, true), "--journal-buckets")
		_, err := node.Convert(t.Context(), node.ConvertConfig{Store: d.direct(), DataDir: dir, Stateless: true, JournalStores: storesOf(d.zones...)})
		require.NoError(t, err)
		d.useDir("")
		d.config.JournalCopies = 0
		d.requireGoesOn(t)
	})
}

func TestJournalBucketsHoldNoPlaintext(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			b := newStatelessBucket(t)
			if encrypted {
				b.secure()
			}
			d := startLateUploads(t, b)
			d.first.kill()
			found := false
			for _, key := range d.zones[0].mem.Keys("slots/") {
				slot, _ := d.zones[0].mem.Object(key)
				found = found || bytes.Contains(slot, []byte("entry 1"))
			}
			require.Equal(t, !encrypted, found)
			d.recover(node.RecoverConfig{Stateless: true, JournalStores: storesOf(d.zones...)}) // it has no keys
			d.requireGoesOn(t)
		})
	}
}

func TestCallsOnEntriesThatAreOnlyInJournalBuckets(t *testing.T) {
	for name, call := range map[string]func(*testing.T, *wpd.Client, *wpd.Log) (check func(*instance, []string)){
		"fork": func(t *testing.T, _ *wpd.Client, log *wpd.Log) func(*instance, []string) {
			_, err := log.Fork(t.Context(), "fork", wpd.ForkOptions{})
			require.NoError(t, err)
			return func(in *instance, all []string) { require.Equal(t, all, in.get(t, "fork")) }
		},
		"snapshot": func(t *testing.T, _ *wpd.Client, log *wpd.Log) func(*instance, []string) {
			_, err := log.SaveSnapshot(t.Context(), wpd.Through(20), strings.NewReader("state"), wpd.SnapshotOptions{})
			require.NoError(t, err)
			return func(in *instance, _ []string) {
				snapshot, err := openLog(t, in.Client(), "fast").OpenSnapshot(t.Context())
				require.NoError(t, err)
				state, err := io.ReadAll(snapshot)
				require.NoError(t, err)
				require.NoError(t, snapshot.Close())
				require.Equal(t, "state", string(state))
			}
		},
		"trash": func(t *testing.T, c *wpd.Client, _ *wpd.Log) func(*instance, []string) {
			require.NoError(t, c.Delete(t.Context(), "fast"))
			return func(in *instance, all []string) {
				restored, err := in.Client().RestoreTrash(t.Context(), wpd.TrashRestore{Name: "fast"})
				require.NoError(t, err)
				require.Empty(t, restored.Warnings)
				require.Equal(t, all, in.get(t, "fast"))
			}
		},
		"erase": func(t *testing.T, c *wpd.Client, _ *wpd.Log) func(*instance, []string) {
			require.NoError(t, c.Erase(t.Context(), "fast"))
			return func(in *instance, _ []string) {
				_, err := in.Client().Log(t.Context(), "fast")
				require.ErrorIs(t, err, wpd.ErrNotFound)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				b := newStatelessBucket(t)
				b.secure()
				d := startLateUploads(t, b)
				check := call(t, d.first.Client(), openLog(t, d.first.Client(), "fast"))
				d.first.kill()
				in := d.startWithZones(d.zones...)
				check(in, d.entries)
				require.NoError(t, in.Close())
				require.Empty(t, d.zones[0].mem.Keys("open/"))
				d.requireWhole()
			})
		})
	}
}
