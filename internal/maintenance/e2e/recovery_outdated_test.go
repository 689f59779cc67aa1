package e2e

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/offline"
)

// The bucket is as if the node had died during a compaction: with more and more of its records, and with its packs.
func TestLossDuringACompactionLeavesTheMetadataCurrent(t *testing.T) {
	for records := range 3 {
		t.Run(fmt.Sprint(records), func(t *testing.T) {
			inAged(t, true, 1, func(a *aged) {
				a.add(false)
				a.gc()
				last := a.write("log1", 9)
				time.Sleep(3 * time.Second)
				before := a.mem.Clone()
				a.gc()
				a.crash()
				after := a.mem.Clone()
				a.lose("")
				for _, key := range before.Keys("") {
					data, _ := before.Object(key)
					a.mem.Put(key, data)
				}
				newer := slices.DeleteFunc(after.Keys(metalog.Prefix), func(key string) bool { return key <= slices.Max(before.Keys(metalog.Prefix)) })
				for _, key := range slices.Concat(after.Keys(fragment.PacksPrefix()), newer[:min(records, len(newer))]) {
					data, _ := after.Object(key)
					a.mem.Put(key, data)
				}
				a.lose(fragmentsWith(a.mem, a.logs[0].id, last-6, last-5)[0])

				report := a.recoverAndStart(node.RecoverConfig{})
				require.False(a, report.MetadataOutdated)
				require.Empty(a, report.Lost)
				a.goOn(report)
			})
		})
	}
}

func TestRecoveryNamesWhatItPurgesFromTheTrash(t *testing.T) {
	inAged(t, false, 1, func(a *aged) {
		a.add(false)
		a.add(false)
		require.NoError(a, a.Node(0).Client().Delete(a.Context(), "log2"))
		a.logs = a.logs[:1]
		a.Stop(0)
		a.oldBucket = a.mem.Clone()
		a.Start(0)
		a.gc()
		a.crash()
		a.loseCheckpoints()
		a.putBackOld("")
		report := a.recoverAndStart(node.RecoverConfig{})
		require.True(a, slices.ContainsFunc(report.Dropped, func(l adopt.DroppedLog) bool {
			return l.Name == "log2" && strings.Contains(l.Reason, "purged from the trash")
		}))
	})
}

func TestRecoveryWithoutMetadataNamesALostPack(t *testing.T) {
	inAged(t, false, 1, func(a *aged) {
		a.add(false)
		a.gc()
		a.crash()
		a.loseCheckpoints()
		a.lose(slices.DeleteFunc(a.mem.Keys(fragment.PacksPrefix()), func(key string) bool { return strings.Contains(key, "index") })...)
		report := a.recoverAndStart(node.RecoverConfig{})
		require.Len(a, report.Lost, 1)
		require.Equal(a, adopt.LostRange{Name: report.Lost[0].Name, ID: a.logs[0].id, From: 1, To: 4}, report.Lost[0])
		a.acceptReported(report)
	})
}

func TestRecoveryRefusesCheckpointsOfANewerFormat(t *testing.T) {
	for _, manifests := range []string{"lost", "one damaged", "only the newest newer"} {
		t.Run(manifests, func(t *testing.T) {
			inAged(t, false, 1, func(a *aged) {
				a.add(false)
				a.gc()
				a.crash()
				all := value(checkpoint.List(a.Context(), a.bucket()))
				for i, id := range all {
					if manifests == "only the newest newer" && i < len(all)-1 {
						continue
					}
					part, _ := a.mem.Object(id.PartKey(0))
					part = slices.Clone(part)
					binary.LittleEndian.PutUint32(part[8:], uint32(fsm.FeatureLevel)+1)
					a.mem.Put(id.PartKey(0), part)
					a.mem.Put(id.Key(), fmt.Appendf(nil, `{"version":%d}`, fsm.FeatureLevel+1))
				}
				switch manifests {
				case "lost":
					a.lose(checkpoint.Prefix)
				case "one damaged":
					a.mem.Put(all[len(all)-1].Key(), []byte("damaged"))
				}
				_, err := node.OpenRecovery(a.Context(), node.RecoverConfig{Store: a.bucket(), DataDir: a.Node(0).Dir})
				require.ErrorAs(a, err, new(*fragment.VersionError))
			})
		})
	}
}

func TestRecoveryKeepsTheKeyStoreObjectAfterOneBadRead(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		w.create("a", wpd.LogConfig{Encrypt: true})
		w.Kill(0)
		time.Sleep(time.Second) // requests that were on their way end
		mem := w.Store.(*blobtest.Mem).Clone()
		faults := blobtest.NewFaults(mem)
		r := value(node.OpenRecovery(w.Context(), node.RecoverConfig{Store: blobstore.New(keepOpen{faults}, blobstore.Options{}), Stateless: true}))
		value(r.Look(w.Context()))
		bad := faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: keys.StoreObject, Count: 1, Flip: 1})
		_, err := r.Run(w.Context())
		require.NoError(w, errors.Join(err, r.Close(), bad.Wait(w.Context(), 1)))
		require.Len(w, mem.Keys(keys.StoreObject), 1)
	}, testcluster.WithEncryption())
}

// withTransactionsAndFork fills the encrypted log "t" and its fork "f".
func (w *restoreWorld) withTransactionsAndFork() {
	w.create("t", wpd.LogConfig{Encrypt: true})
	p := w.producer("p")
	for _, text := range []string{"committed", "aborted", "committed too"} {
		w.transact(p, p.Produce(text, 0))
		w.transact(p, p.End(text != "aborted"))
	}
	time.Sleep(time.Second) // the markers are written
	w.append("t", 2)
	value(w.log("t").Fork(w.Context(), "f", wpd.ForkOptions{}))
	w.append("f", 2)
}

func TestSeveralNodesWithoutCurrentMetadata(t *testing.T) {
	for _, left := range []string{"nothing", "an old checkpoint"} {
		t.Run(left, func(t *testing.T) {
			inRestoreWorld(t, 3, func(w *restoreWorld) {
				a := &aged{world: &world{T: w.T, Cluster: w.Cluster.Cluster}, mem: w.Store.(*blobtest.Mem)}
				w.withTransactionsAndFork()
				names := []string{"t", "f"}
				w.CreateTopic("topic", 3)
				for info, err := range w.Client().Logs(w.Context(), "topic") {
					require.NoError(w, err)
					names = append(names, info.Name)
				}
				require.Len(w, names, 5)
				appendAndCollect := func() {
					for i, name := range names {
						a.move(w.log(name), i%3)
						w.append(name, 2)
					}
					a.gc()
				}
				appendAndCollect()
				a.oldBucket = a.mem.Clone()
				appendAndCollect()
				want := make(map[wpd.LogID][]string)
				for _, name := range names {
					want[w.log(name).ID()] = w.contents(name).entries
				}
				fork := w.log("f").ID()
				a.loseAll()
				time.Sleep(time.Second) // requests that were on their way end

				report := a.recoverAndStart(metadataLeft[left](a))
				require.True(w, report.MetadataOutdated)
				require.Empty(w, report.Lost)
				for name, info := range a.infos() {
					if entries, ok := want[info.ID]; ok {
						got := a.entriesOf(name)
						if info.ID == fork && left == "nothing" { // only the metadata tie it to its source
							entries = entries[max(len(entries)-len(got), 0):]
							require.GreaterOrEqual(w, len(got), 18)
						}
						require.Equal(w, entries, got, name)
						delete(want, info.ID)
					}
				}
				require.Empty(w, want)
				require.Empty(w, a.verify().Problems)
			}, testcluster.WithEncryption())
		})
	}
}

// entriesOf is restoreWorld.contents at node 0.
func (w *world) entriesOf(name string) (all []string) {
	for e, err := range w.openAt0(name).Read(w.Context(), wpd.Earliest, wpd.Linearizable()) {
		require.NoError(w, err, name)
		all = append(all, fmt.Sprintf("%d %d %q %q", e.LSN, e.Time.UnixMicro(), e.Headers, e.Data))
	}
	return all
}

// The backup has lost its packs, and its earlier run has the fragments.
func TestDamagedBackupGivesTransactionsForksAndEncryptedLogs(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		w.withTransactionsAndFork()
		w.backUp(day)
		value(w.Client().RunGC(w.Context()))
		time.Sleep(time.Minute)
		w.backUp(day)
		packs := slices.DeleteFunc(w.copied.Keys(fragment.PacksPrefix()), func(key string) bool { return strings.Contains(key, "index") })
		require.NotEmpty(w, packs)
		for _, key := range packs {
			w.copied.Lose(key)
		}

		b := value(offline.Open(w.Context(), open(w.copied), offline.Options{Keys: w.keys()}))
		for _, name := range []string{"t", "f"} {
			want := w.contents(name).entries
			var read []string
			for e, err := range b.Read(w.Context(), value(b.Find(name)), offline.ReadOptions{}) {
				require.NoError(w, err)
				read = append(read, fmt.Sprintf("%d %d %q %q", e.LSN, e.Time.UnixMicro(), e.Headers, e.Data))
			}
			require.Equal(w, want, read)
			w.restore(restore.Config{Name: name, As: name + "2", Keys: w.keys()})
			require.Equal(w, want, w.contents(name+"2").entries)
		}
	}, testcluster.WithEncryption())
}
