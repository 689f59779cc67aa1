package keystore

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// place is an object store whose requests can fail.
type place struct {
	*blobtest.Mem
	faults *blobtest.Faults
	bucket *blobstore.Bucket
}

func newPlace() *place {
	p := &place{Mem: blobtest.NewMem()}
	p.faults = blobtest.NewFaults(p.Mem)
	p.bucket = blobstore.New(p.faults, blobstore.Options{})
	return p
}

func (p *place) open(t *testing.T, m Master) *Store {
	t.Helper()
	s, err := OpenOrCreate(t.Context(), p.bucket, m)
	require.NoError(t, err)
	return s
}

func (p *place) opens(t *testing.T, m Master) error {
	_, err := Open(t.Context(), p.bucket, m)
	return err
}

func (p *place) replace(key string, data []byte) {
	p.Lose(key)
	p.Put(key, data)
}

func master(b byte) Master { return must(LocalMaster(bytes.Repeat([]byte{b}, keys.Size))) }

func create(t *testing.T, s *Store, log string) *keys.Key {
	t.Helper()
	k, err := s.Create(t.Context(), log)
	require.NoError(t, err)
	return k
}

func requireKey(t *testing.T, s *Store, want *keys.Key) {
	t.Helper()
	got, err := s.Get(t.Context(), want.ID())
	require.NoError(t, err)
	require.Equal(t, want.Secret(), got.Secret())
}

// requireOnly checks that err is want, and none of the errors that mean something else.
func requireOnly(t *testing.T, err, want error) {
	t.Helper()
	require.ErrorIs(t, err, want)
	for _, other := range []error{keys.ErrWrongMaster, keys.ErrUnreachable, keys.ErrErased, keys.ErrMissing, fs.ErrNotExist, fs.ErrExist} {
		if other != want && (other != keys.ErrMissing || want != keys.ErrErased) {
			require.NotErrorIs(t, err, other)
		}
	}
}

func TestNoSecretIsStoredOrPrinted(t *testing.T) {
	p := newPlace()
	s := p.open(t, master(1))
	k := create(t, s, "orders")
	requireKey(t, p.open(t, master(1)), k)
	require.NotEqual(t, k.Secret(), create(t, s, "orders").Secret())

	all := fmt.Appendf(nil, "%v %+v %#v %s %x %+v", k, k, k, k, k, s)
	for _, key := range p.Keys("") {
		data, _ := p.Object(key)
		all = append(all, data...)
	}
	for _, secret := range [][]byte{k.Secret(), s.ring[0].Secret()} {
		for _, form := range []string{string(secret), fmt.Sprintf("%x", secret), fmt.Sprint(secret), base64.RawStdEncoding.EncodeToString(secret[:30])} {
			require.NotContains(t, string(all), form)
		}
	}
}

func TestErrorsAreDistinct(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p, ctx := newPlace(), t.Context()
		require.ErrorIs(t, p.opens(t, master(1)), ErrEmpty)
		s := p.open(t, master(1))
		get := func(k *keys.Key) error {
			_, err := s.Get(ctx, k.ID())
			return err
		}
		kept, lost, erased, moved := create(t, s, "a"), create(t, s, "b"), create(t, s, "c"), create(t, s, "d")

		before := p.Keys("")
		_, err := OpenOrCreate(ctx, p.bucket, master(2))
		requireOnly(t, err, keys.ErrWrongMaster)
		require.ErrorContains(t, err, "needs "+master(1).Name())
		require.Equal(t, before, p.Keys(""))

		p.Lose(keysPrefix + lost.ID().String())
		requireOnly(t, get(lost), keys.ErrMissing)

		require.NoError(t, s.Destroy(ctx, erased.ID()))
		require.NoError(t, s.Destroy(ctx, erased.ID()))
		requireOnly(t, get(erased), keys.ErrErased)

		data, _ := p.Object(keysPrefix + kept.ID().String())
		p.replace(keysPrefix+moved.ID().String(), data)
		requireOnly(t, get(moved), keys.ErrMissing)

		infos, err := s.Survey(ctx, []keys.ID{lost.ID(), erased.ID()})
		require.NoError(t, err)
		states := make(map[keys.ID]string)
		for _, info := range infos {
			states[info.ID] = info.State
		}
		require.Equal(t, map[keys.ID]string{kept.ID(): StateOK, lost.ID(): StateMissing, erased.ID(): StateErased, moved.ID(): StateDamaged}, states)

		down := p.faults.Add(blobtest.Fault{Hang: true})
		requireOnly(t, get(kept), keys.ErrUnreachable)
		requireOnly(t, s.Destroy(ctx, kept.ID()), keys.ErrUnreachable)
		_, err = s.Create(ctx, "e")
		requireOnly(t, err, keys.ErrUnreachable)
		down.Remove()
		requireKey(t, s, kept)

		// An unmounted disk looks like this.
		p.Lose(rootKey)
		requireOnly(t, get(lost), keys.ErrUnreachable)
		_, err = s.Create(ctx, "e")
		requireOnly(t, err, keys.ErrUnreachable)
		_, err = OpenOrCreate(ctx, p.bucket, master(1))
		require.ErrorContains(t, err, "has keys, but no key-store.json")
	})
}

func TestNodesAgreeOnOneClusterKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPlace()
		race := p.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: rootKey, Hang: true})
		stores := make([]*Store, 5)
		var wg sync.WaitGroup
		for i := range stores {
			wg.Go(func() {
				var err error
				stores[i], err = OpenOrCreate(t.Context(), p.bucket, master(1))
				assert.NoError(t, err)
			})
		}
		require.NoError(t, race.Wait(t.Context(), len(stores)))
		require.Len(t, p.Keys(masterPrefix), len(stores), "each node has proposed a key")
		race.Release()
		wg.Wait()
		k := create(t, stores[0], "orders")
		for _, s := range stores {
			requireKey(t, s, k)
		}
		require.Len(t, p.Keys(masterPrefix), 1)
	})
}

// crashAt lets n requests pass, and then ends the context.
func crashAt(t *testing.T, p *place, n int) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	var mu sync.Mutex
	p.faults.Hook(func(context.Context, blobtest.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if n--; n < 0 {
			cancel()
		}
		return ctx.Err()
	})
	return ctx
}

func TestCrashAtEveryRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		crashes := 0
		for n, done := 0, false; !done; n++ {
			p := newPlace()
			ctx := crashAt(t, p, n)
			var k *keys.Key
			s, err := OpenOrCreate(ctx, p.bucket, master(1))
			if err == nil {
				k, err = s.Create(ctx, "orders")
			}
			if err == nil {
				err = s.Rotate(ctx, master(2), true)
			}
			if err == nil {
				err = s.Rotate(ctx, master(2), false)
			}
			if done = err == nil; !done {
				crashes++
			}
			p.faults.Hook(nil)

			// The operator runs the rotation again.
			if s, err = OpenOrCreate(t.Context(), p.bucket, master(1)); err != nil {
				requireOnly(t, err, keys.ErrWrongMaster)
				s = p.open(t, master(2))
			}
			require.NoError(t, s.Rotate(t.Context(), master(2), false))
			requireOnly(t, p.opens(t, master(1)), keys.ErrWrongMaster)
			if k != nil {
				requireKey(t, p.open(t, master(2)), k)
			}
		}
		require.Greater(t, crashes, 15)
	})
}

func TestRotation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p, ctx := newPlace(), t.Context()
		s := p.open(t, master(1))
		k := create(t, s, "orders")
		before, _ := p.Object(keysPrefix + k.ID().String())

		require.NoError(t, s.Rotate(ctx, master(2), true))
		require.NoError(t, p.opens(t, master(1)))
		require.NoError(t, p.opens(t, master(2)))

		// A node that starts has listed the wrappings, and reads them after the rotation.
		slow := p.faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: masterPrefix, Hang: true, Count: 1})
		opened := make(chan error)
		go func() { opened <- p.opens(t, master(2)) }()
		require.NoError(t, slow.Wait(ctx, 1))
		require.NoError(t, s.Rotate(ctx, master(2), false))
		slow.Release()
		require.NoError(t, <-opened)
		requireOnly(t, p.opens(t, master(1)), keys.ErrWrongMaster)

		// Of two rotations at once, one changes nothing.
		slow = p.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: masterPrefix, Hang: true, Count: 1})
		go func() { opened <- s.Rotate(ctx, master(3), false) }()
		require.NoError(t, slow.Wait(ctx, 1))
		require.NoError(t, s.Rotate(ctx, master(4), false))
		slow.Release()
		require.ErrorIs(t, <-opened, ErrConcurrent)

		requireKey(t, p.open(t, master(4)), k)
		requireKey(t, p.open(t, master(4)), create(t, s, "by a node that ran all the time"))
		after, _ := p.Object(keysPrefix + k.ID().String())
		require.Equal(t, before, after)
		masters, err := s.Masters(ctx)
		require.NoError(t, err)
		require.Equal(t, []MasterInfo{{Name: master(4).Name(), Since: now()}}, masters)
	})
}

func TestBackup(t *testing.T) {
	p, to, old, ctx := newPlace(), newPlace(), newPlace(), t.Context()
	s := p.open(t, master(1))
	kept, erased, lost := create(t, s, "a"), create(t, s, "b"), create(t, s, "c")
	backup := func(from *Store, to *place, want BackupReport) {
		t.Helper()
		r, err := from.Backup(ctx, to.bucket)
		require.NoError(t, err)
		require.Equal(t, want, *r)
	}
	backup(s, to, BackupReport{Keys: 3, Copied: 3})
	backup(s, old, BackupReport{Keys: 3, Copied: 3})
	backup(s, to, BackupReport{Keys: 3})

	require.NoError(t, s.Destroy(ctx, erased.ID()))
	require.NoError(t, s.Rotate(ctx, master(2), false))
	p.Lose(keysPrefix + lost.ID().String())
	to.replace(keysPrefix+kept.ID().String(), []byte("{"))
	backup(s, to, BackupReport{Keys: 1, Copied: 1, Erased: 1})
	requireOnly(t, to.opens(t, master(1)), keys.ErrWrongMaster)
	copied := to.open(t, master(2))
	requireKey(t, copied, kept)
	requireKey(t, copied, lost)
	_, err := copied.Get(ctx, erased.ID())
	requireOnly(t, err, keys.ErrErased)

	// A restore from an old copy brings back neither an erased key nor the old master key.
	backup(old.open(t, master(1)), p, BackupReport{Keys: 2, Copied: 1})
	requireKey(t, p.open(t, master(2)), lost)
	requireOnly(t, p.opens(t, master(1)), keys.ErrWrongMaster)
	_, err = s.Get(ctx, erased.ID())
	requireOnly(t, err, keys.ErrErased)

	p.replace(keysPrefix+kept.ID().String(), nil)
	backup(s, to, BackupReport{Keys: 2, Damaged: []keys.ID{kept.ID()}})
	requireKey(t, copied, kept)

	other, bucket := newPlace(), newPlace()
	other.open(t, master(1))
	bucket.Put("cluster.json", nil)
	for _, wrong := range []*place{other, bucket} {
		before := wrong.Keys("")
		_, err := s.Backup(ctx, wrong.bucket)
		require.ErrorIs(t, err, ErrTarget)
		require.Equal(t, before, wrong.Keys(""))
	}
	_, err = OpenOrCreate(ctx, bucket.bucket, master(1))
	require.ErrorIs(t, err, ErrTarget)
}

func TestStartFindsAWrongKeyStore(t *testing.T) {
	bucket, p, other, empty, ctx := newPlace(), newPlace(), newPlace(), newPlace(), t.Context()
	me := func() Owner { return original }
	start := func(bucket, p *place, used map[keys.ID]bool) (*Store, error) {
		s, err := Prepare(ctx, bucket.bucket, p.bucket, master(1))
		if err != nil {
			return nil, err
		}
		claim, err := s.Finish(ctx, used, me)
		if err != nil {
			return nil, err
		}
		return claim.store, nil
	}
	// Two nodes start together, each with a directory of its own.
	second, err := Prepare(ctx, bucket.bucket, other.bucket, master(1))
	require.NoError(t, err)
	s, err := start(bucket, p, nil)
	require.NoError(t, err)
	_, err = second.Finish(ctx, nil, me)
	require.ErrorIs(t, err, ErrOtherStore)

	other.open(t, master(1))
	used := map[keys.ID]bool{create(t, s, "orders").ID(): true, keys.NewID(): true}
	recovered := newPlace() // a backup does not name its key store
	for _, b := range []*place{bucket, recovered} {
		for _, wrong := range []*place{other, empty} {
			_, err = start(b, wrong, used)
			require.ErrorIs(t, err, ErrOtherStore)
		}
		_, err = start(b, p, used)
		require.NoError(t, err)
	}
	require.Empty(t, empty.Keys(""))
	require.Equal(t, []string{rootKey}, recovered.Keys(""))
}

func TestMasterKeyFiles(t *testing.T) {
	secret := bytes.Repeat([]byte{0xfb}, keys.Size)
	line := base64.StdEncoding.EncodeToString(secret)
	open := func(content string) (Master, error) {
		path := filepath.Join(t.TempDir(), "master.key")
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		return OpenMaster(t.Context(), path, "")
	}
	utf16 := "\xff\xfe" + strings.Join(strings.Split(line+"\r\n", ""), "\x00") + "\x00"
	for _, content := range []string{line, line + "\n", line + "\r\n", "\ufeff" + line + "\r\n\r\n", " " + line + " ", "# 2027\n" + line, utf16, base64.RawURLEncoding.EncodeToString(secret)} {
		m, err := open(content)
		require.NoError(t, err, "%q", content)
		require.Equal(t, master(0xfb).Name(), m.Name())
	}
	for content, want := range map[string]string{
		"": "is empty", line[:24]: "holds 18 bytes", line + "\n" + line: "has 2 lines", string(secret): "no key in base64",
		"key=" + line: "no key in base64", fmt.Sprintf("%x", secret): "holds 48 bytes", strings.Repeat(line, 100): "larger than",
	} {
		_, err := open(content)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), line[:12])
	}
	_, err := open(string(Generate()))
	require.NoError(t, err)

	// The key is given in place of its file or URL.
	for _, given := range [][2]string{{line, ""}, {"", line}, {"", "base64key://" + line}} {
		_, err := OpenMaster(t.Context(), given[0], given[1])
		require.Error(t, err)
		require.NotContains(t, err.Error(), line[:12])
	}
	require.ErrorContains(t, CheckMaster("", "hashivault://wpd"), `import _ "gocloud.dev/secrets/hashivault"`)
}
