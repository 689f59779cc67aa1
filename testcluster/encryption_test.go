package testcluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

var encrypted = wpd.LogConfig{Encrypt: true}

func (f *family) keyStore() keys.Store {
	store, err := f.keys(f.ctx())
	require.NoError(f, err)
	return store
}

func (f *family) keyIDs(name string) []fragment.KeyID {
	info, err := f.logs[name].Info(f.ctx())
	require.NoError(f, err)
	require.Equal(f, len(info.Keys) > 0, info.Config.Encrypt)
	return info.Keys
}

// recover replaces the only node's metadata by what the bucket tells, without any key.
func (f *family) recover() {
	f.Kill(0)
	f.Wipe(0)
	r, err := node.OpenRecovery(f.ctx(), node.RecoverConfig{Store: f.bucket(), DataDir: f.Node(0).Dir, Name: f.Node(0).Name})
	require.NoError(f, err)
	_, err = r.Run(f.ctx())
	require.NoError(f, errors.Join(err, r.Close()))
	f.Start(0)
	f.AwaitReady()
}

// readOffline returns how many entries of a log a bucket gives, and the errors.
func (f *family) readOffline(store *blobstore.Bucket, name string, k keys.Store) (n int, all error) {
	b, err := offline.Open(f.ctx(), store, offline.Options{Keys: k})
	require.NoError(f, err)
	log, err := b.Find(name)
	require.NoError(f, err)
	for _, err := range b.Read(f.ctx(), log, offline.ReadOptions{}) {
		if all = errors.Join(all, err); err == nil {
			n++
		}
	}
	return n, all
}

func firstError(ctx context.Context, log *wpd.Log) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for _, err := range log.Read(ctx, wpd.Earliest) {
		if err != nil {
			return err
		}
	}
	return nil
}

// TestEncryptedForksSurviveRecovery: a fork writes with its own key and reads with its ancestors'.
// A recovery knows the keys of "old" from a checkpoint, and the others from attach records.
func TestEncryptedForksSurviveRecovery(t *testing.T) {
	t.Parallel()
	inFamily(t, 1, func(f *family) {
		f.create("a", encrypted)
		f.write("a", 40) // more than one chunk of decrypted batches, once it is packed
		f.fork("a", "old", 395)
		a := f.keyIDs("a")
		f.delete("a")
		f.collect()
		f.create("plain", wpd.LogConfig{})
		f.write("plain", 3)
		mixed, err := f.logs["plain"].Fork(f.ctx(), "mixed", wpd.ForkOptions{At: 25, Config: &encrypted})
		require.NoError(f, err)
		f.forked(f.logs["plain"], mixed, 25)
		f.write("mixed", 2)
		f.fork("mixed", "new", 30)
		f.write("new", 1)
		ids := map[string][]fragment.KeyID{"plain": nil, "old": f.keyIDs("old"), "mixed": f.keyIDs("mixed"), "new": f.keyIDs("new")}
		require.Equal(f, a, ids["old"][1:])
		require.Equal(f, ids["mixed"], ids["new"][1:])
		require.NotEqual(f, ids["mixed"][0], ids["new"][0])
		f.check()
		f.checkBucket(f.bucket())

		f.recover()
		for name, want := range ids {
			require.Equal(f, want, f.keyIDs(name), name)
			f.write(name, 1)
		}
		f.collect()
		f.check()
		f.checkBucket(f.bucket())

		require.NoError(f, f.logs["new"].Configure(f.ctx(), func(c *wpd.LogConfig) { *c = wpd.LogConfig{Zone: "z"} }))
		require.Equal(f, ids["new"], f.keyIDs("new"), "a client that knows no encryption does not end it")
		require.ErrorIs(f, f.logs["plain"].Configure(f.ctx(), func(c *wpd.LogConfig) { c.Encrypt = true }), wpd.ErrInvalid)
	}, WithEncryption())
}

// TestEncryptedWithoutAttachRecord: a recovery that finds only batches of a log keeps it encrypted.
func TestEncryptedWithoutAttachRecord(t *testing.T) {
	inFamily(t, 1, func(f *family) {
		f.create("a", encrypted)
		f.write("a", 2)
		want, id := f.keyIDs("a"), f.logs["a"].ID()
		f.forge(func(o *fragment.Frozen) bool {
			had := len(o.Directory.Attached) > 0
			o.Directory.Attached = nil
			return had
		})
		for _, key := range f.mem.Keys(checkpoint.InterimPrefix) { // the creation of an encrypted log writes one
			f.mem.Lose(key)
		}
		f.recover()
		log, err := f.Client().Log(f.ctx(), fmt.Sprint("recovered-", id))
		require.NoError(f, err)
		f.logs["a"].Log = log
		require.Equal(f, want, f.keyIDs("a"))
		require.NoError(f, firstError(f.ctx(), log))
	}, WithEncryption())
}

// forge replaces the first fragment that change says it has changed, with checksums that fit.
func (f *family) forge(change func(*fragment.Frozen) bool) {
	for _, key := range f.mem.Keys("chains/") {
		body, _ := f.mem.Object(key)
		o, err := fragment.Decode(slices.Clone(body))
		require.NoError(f, err)
		if !change(&o) {
			continue
		}
		var b fragment.Builder
		for i, s := range o.Directory.Slices {
			for _, batch := range o.Batches[i] {
				b.Add(s.Log, batch, 0)
			}
		}
		b.Layout(o.Directory)
		f.mem.Put(key, slices.Concat(b.Freeze(o.Head, o.Directory).Parts...))
		return
	}
	f.Fatal("no fragment was forged")
}

// TestForgedBatch: a batch that passes its checksums and fails authentication is lost, and no other.
func TestForgedBatch(t *testing.T) {
	for name, forge := range map[string]func(fragment.Batch) fragment.Batch{
		"changed": func(b fragment.Batch) fragment.Batch { b.SetGeneration(7); return b },
		"in plain text": func(b fragment.Batch) fragment.Batch {
			var plain fragment.BatchBuilder
			for range b.Count() - 1 {
				require.NoError(t, plain.Add(nil, nil))
			}
			require.NoError(t, plain.Add(nil, make([]byte, b.Len()-plain.Len()-3)))
			return plain.Finish(fragment.BatchMeta{Producer: b.Producer(), ProducerEpoch: b.ProducerEpoch(), FirstSeq: b.FirstSeq(), LowestSeq: b.LowestSeq()})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFamily(t, 1, func(f *family) {
				f.create("a", encrypted)
				f.write("a", 3)
				f.forge(func(o *fragment.Frozen) bool {
					if len(o.Batches) == 0 || o.Batches[0][0].From() != 11 {
						return false
					}
					b := o.Batches[0][0]
					o.Batches[0][0] = forge(b)
					o.Batches[0][0].Stamp(fragment.Stamp{Log: f.logs["a"].ID(), Attachment: b.Attachment(), Epoch: b.Epoch(), From: 11, Time: b.Time()})
					require.Equal(f, b.Len(), o.Batches[0][0].Len())
					return true
				})
				requireLoss := func(n int, err error) {
					loss, ok := errors.AsType[*wpd.DataLossError](err)
					require.True(f, ok, "%v", err)
					require.ErrorContains(f, err, "fails authentication")
					require.Equal(f, [3]int{20, 11, 21}, [3]int{n, int(loss.From), int(loss.To)})
				}
				r, err := f.logs["a"].Reader(f.ctx(), wpd.Earliest)
				require.NoError(f, err)
				n, errs := 0, error(nil)
				for r.Position() < 31 {
					batch, err := r.NextBatch(f.ctx())
					n, errs = n+len(batch), errors.Join(errs, err)
				}
				require.NoError(f, r.Close())
				requireLoss(n, errs)
				requireLoss(f.readOffline(f.bucket(), "a", f.keyStore()))

				report, err := offline.Verify(f.ctx(), f.bucket(), offline.VerifyOptions{Options: offline.Options{Keys: f.keyStore()}})
				require.NoError(f, err)
				require.Len(f, report.Problems, 1)
				require.Contains(f, report.Problems[0].Detail, "fails authentication")
			}, WithEncryption())
		})
	}
}

// TestEncryptedRetryAcrossTakeover: the next writer recognizes a stored batch whose answer was lost,
// also if the log has got new data keys since.
func TestEncryptedRetryAcrossTakeover(t *testing.T) {
	t.Parallel()
	for _, d := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
		inFamily(t, 3, func(f *family) {
			f.create("a", wpd.LogConfig{Encrypt: true, Durability: d})
			w, err := f.logs["a"].Writer(f.ctx())
			require.NoError(f, err)
			_, err = w.Append(f.ctx(), []byte("first"))
			require.NoError(f, err)
			writer := f.Writer("a")
			for _, name := range f.Names(f.All()...) {
				f.Cut(Stalled, name, ClientHost)
			}
			pending := w.AppendAsync(f.ctx(), wpd.Entry{Data: []byte("second")})
			there, err := f.Node(writer).Client().Log(f.ctx(), "a")
			require.NoError(f, err)
			f.Await("the batch to be stored", func() bool {
				tail, err := there.Tail(f.ctx())
				return err == nil && tail == 3
			})
			f.Kill(writer)
			if d == wpd.DurabilityBucket {
				f.newDataKeys()
			}
			time.Sleep(time.Minute) // the client gives up its connections
			f.Heal()
			lsn, err := pending.Wait(f.ctx())
			require.NoError(f, err)
			require.EqualValues(f, 2, lsn)
			lsn, err = w.Append(f.ctx(), []byte("third"))
			require.NoError(f, errors.Join(err, w.Close()))
			require.EqualValues(f, 3, lsn)
		}, WithEncryption())
	}
}

// newDataKeys rotates the data keys at the nodes that are up, and keeps the master key.
func (f *family) newDataKeys() {
	master, err := keystore.LocalMaster(masterKey)
	require.NoError(f, err)
	store, err := keystore.Open(f.ctx(), blobstore.New(f.opts.keyStore, blobstore.Options{}), master)
	require.NoError(f, err)
	require.NoError(f, store.RotateDataKeys(f.ctx(), master, func(ctx context.Context, seal func([]byte) ([]byte, error), write bool) error {
		for _, i := range f.Up() {
			a, err := client.DialAdmin(ctx, client.Config{Addrs: []string{f.Node(i).Addr()}, Dialer: f.Net.Host("operator").Dial})
			require.NoError(f, err)
			s, err := a.KeyStore(ctx)
			require.NoError(f, err)
			sealed, err := seal(s.GetPublicKey())
			require.NoError(f, err)
			require.NoError(f, errors.Join(a.AddClusterKey(ctx, &adminv1.AddClusterKeyRequest{SealedKey: sealed, Write: write}), a.Close()))
		}
		return nil
	}))
}

func TestRecoveryWithoutMetadataHasNewDataKeys(t *testing.T) {
	inFamily(t, 1, func(f *family) {
		f.create("a", encrypted)
		f.newDataKeys()
		f.write("a", 1)
		all, err := checkpoint.List(f.ctx(), f.bucket())
		require.NoError(f, err)
		require.Empty(f, all)
		f.recover()
		f.check()
	}, WithEncryption())
}

// TestNewDataKeysUnderLoad: no append fails, every node and both decoders read all, and the keys
// from before read only what was appended before.
func TestNewDataKeysUnderLoad(t *testing.T) {
	t.Parallel()
	inFamily(t, 3, func(f *family) {
		f.create("a", encrypted)
		f.create("busy", wpd.LogConfig{Encrypt: true, Durability: wpd.DurabilityJournal})
		f.write("a", 2)
		leaked := f.keyStore()
		w, err := f.logs["busy"].Writer(f.ctx())
		require.NoError(f, err)
		load, stop := context.WithCancel(f.ctx())
		defer stop()
		var g errgroup.Group
		g.Go(func() error {
			for ; load.Err() == nil; time.Sleep(50 * time.Millisecond) {
				if _, err := w.Append(f.ctx(), []byte("entry")); err != nil {
					return err
				}
			}
			return w.Close()
		})
		for range 2 {
			f.newDataKeys()
			f.write("a", 1)
			time.Sleep(100 * time.Millisecond)
		}
		stop()
		require.NoError(f, g.Wait())
		for e, err := range f.logs["busy"].Read(f.ctx(), wpd.Earliest, wpd.Linearizable()) {
			require.NoError(f, err)
			f.logs["busy"].entries = append(f.logs["busy"].entries, e)
		}
		f.fork("a", "fork", 35)
		f.write("fork", 1)
		f.check()
		f.collect()
		f.check()
		f.checkBucket(f.bucket())

		n, err := f.readOffline(f.bucket(), "a", leaked)
		require.Equal(f, 20, n)
		require.ErrorIs(f, err, wpd.ErrKey)
		require.NotErrorAs(f, err, new(*wpd.DataLossError))
	}, WithEncryption())
}

// TestKeyFailures: each has its own error. None is a loss, stores anything or deletes anything.
func TestKeyFailures(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := new(keys.Memory)
		f := &family{T: t, mem: blobtest.NewMem(), logs: make(map[string]*familyLog)}
		f.Cluster = New(t, 1, WithStore(f.mem), WithConfig(func(_ int, c *node.Config) { c.Keys, c.Log.EncryptByDefault = store, true }))
		f.create("a", wpd.LogConfig{})
		f.write("a", 2)
		for cause, want := range map[error]error{
			keys.ErrUnreachable: wpd.ErrUnavailable, keys.ErrWrongMaster: wpd.ErrKey, keys.ErrMissing: wpd.ErrKey, keys.ErrNoStore: wpd.ErrKey,
		} {
			store.Fail(cause)
			requireFailure := func(err error) {
				t.Helper()
				require.ErrorIs(t, err, want)
				require.ErrorContains(t, err, cause.Error())
				require.NotErrorAs(t, err, new(*wpd.DataLossError))
			}
			here, err := f.Node(0).Client().Log(f.ctx(), "a")
			require.NoError(t, err)
			requireFailure(firstError(f.ctx(), here))
			_, err = f.readOffline(f.bucket(), "a", store)
			requireFailure(err)
			_, err = f.Node(0).Client().Create(f.ctx(), "b", wpd.LogConfig{})
			requireFailure(err)
			if cause != keys.ErrMissing { // a log without a key can be erased
				requireFailure(f.Node(0).Client().Erase(f.ctx(), "a"))
			}

			w, err := f.logs["a"].Writer(f.ctx())
			require.NoError(t, err)
			pending := w.AppendAsync(f.ctx(), wpd.Entry{Data: []byte("x")})
			f.collect()
			report, err := offline.Verify(f.ctx(), f.bucket(), offline.VerifyOptions{Options: offline.Options{Keys: store}})
			if cause == keys.ErrUnreachable {
				requireFailure(err)
			} else {
				require.NoError(t, err)
				require.False(t, report.Damaged())
				require.Equal(t, cause == keys.ErrNoStore, report.OK())
				require.True(t, slices.ContainsFunc(report.Notes, func(p offline.Problem) bool { return p.Kind == offline.NoteEncrypted }))
			}
			if want == wpd.ErrKey {
				requireFailure(firstError(f.ctx(), f.logs["a"].Log))
				_, err = pending.Wait(f.ctx())
				requireFailure(err)
				store.Fail(nil)
			} else { // the writer waits for the key store
				store.Fail(nil)
				lsn, err := pending.Wait(f.ctx())
				require.NoError(t, err)
				require.EqualValues(t, 21, lsn)
				for e, err := range f.logs["a"].Read(f.ctx(), wpd.From(lsn)) {
					require.NoError(t, err)
					f.logs["a"].entries = append(f.logs["a"].entries, e)
				}
			}
			_ = w.Close() // it repeats the failure
			f.check()
		}
		_, err := f.Client().Log(f.ctx(), "b")
		require.ErrorIs(t, err, wpd.ErrNotFound)
	})
}

// TestErase: afterwards no node and no backup gives the entries, not even a node that hears nothing.
func TestErase(t *testing.T) {
	t.Parallel()
	inFamily(t, 3, func(f *family) {
		for _, name := range []string{"a", "kept"} {
			f.create(name, encrypted)
			f.write(name, 3)
		}
		f.create("plain", wpd.LogConfig{})
		require.ErrorIs(f, f.Client().Erase(f.ctx(), "plain"), wpd.ErrInvalid)
		require.ErrorIs(f, f.Node(0).Client().Erase(f.ctx(), "plain"), wpd.ErrInvalid)
		f.fork("a", "child", 15)
		f.fork("child", "grandchild", 12)
		f.delete("child")
		require.ErrorContains(f, f.Client().Erase(f.ctx(), "a"), "a fork")
		f.check()
		f.trim("grandchild", 12)
		f.write("grandchild", 1)

		copied := blobstore.New(keepOpen{blobtest.NewMem()}, blobstore.Options{})
		_, err := node.Backup(f.ctx(), f.Node(0).Node(), node.BackupConfig{ToStore: copied})
		require.NoError(f, err)
		f.checkBucket(copied)

		// Node 0 has no cache. Another one has the entries, and the key, in memory.
		away := 1 + f.Writer("a")%2
		var others []int
		for _, i := range f.All() {
			if i != away {
				others = append(others, i)
			}
		}
		stale, err := f.Node(away).Client().Log(f.ctx(), "a")
		require.NoError(f, err)
		r, err := stale.Reader(f.ctx(), wpd.Earliest)
		require.NoError(f, err)
		defer r.Close() //nolint:errcheck // it only read
		require.NoError(f, firstError(f.ctx(), stale))
		f.Partition(f.Names(away), append(f.Names(others...), StoreHost, ClientHost))
		f.Await("the erasure", func() bool { return f.Node(others[0]).Client().Erase(f.ctx(), "a") == nil })
		erased := time.Now()
		batch, err := r.NextBatch(f.ctx())
		require.NoError(f, err, "the node cannot know yet")
		require.Len(f, batch, 10)
		time.Sleep(keystore.DropWithin - time.Since(erased))
		bounded, cancel := context.WithTimeout(f.ctx(), 10*time.Second)
		defer cancel()
		_, err = r.NextBatch(bounded)
		require.ErrorContains(f, err, "the key of log")
		f.Heal()
		f.Await("the node to hear of it", func() bool { return errors.Is(firstError(f.ctx(), stale), wpd.ErrDeleted) })

		n, err := f.readOffline(copied, "a", f.keyStore())
		require.Zero(f, n)
		require.ErrorIs(f, err, wpd.ErrErased)
		delete(f.logs, "a")
		f.checkBucket(copied)
		f.AwaitReady()
		f.create("a", encrypted)
		f.write("a", 1)
		f.collect()
		f.check()
		f.checkBucket(f.bucket())
	}, WithEncryption())
}

// TestRefusedLogGetsNoKey: creating a log that exists, as many programs do at each start, leaves nothing behind.
func TestRefusedLogGetsNoKey(t *testing.T) {
	inFamily(t, 1, func(f *family) {
		f.create("a", encrypted)
		before := f.opts.keyStore.Keys("")
		_, err := f.Client().Create(f.ctx(), "a", encrypted)
		require.ErrorIs(f, err, wpd.ErrExists)
		_, err = f.Client().Create(f.ctx(), "b", wpd.LogConfig{Encrypt: true, Zone: strings.Repeat("z", 100)})
		require.ErrorIs(f, err, wpd.ErrInvalid)
		require.Equal(f, before, f.opts.keyStore.Keys(""))
	}, WithEncryption())
}
