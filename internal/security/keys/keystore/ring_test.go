package keystore

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func deliverTo(nodes ...*Cache) Deliver {
	return func(ctx context.Context, seal func([]byte) ([]byte, error), write bool) error {
		for _, c := range nodes {
			if err := c.AddClusterKey(ctx, must(seal(c.PublicKey())), write); err != nil {
				return err
			}
		}
		return nil
	}
}

// writing returns the version of a key that encrypts, and its secret.
func writing(k *keys.Key) (keys.Version, []byte) {
	v := k.Versions()[0]
	return v, must(k.SecretOf(v))
}

func TestNewDataKeys(t *testing.T) {
	p, leaked, ctx := newPlace(), newPlace(), t.Context()
	s := p.open(t, master(1))
	node := NewCache(s, slog.New(slog.DiscardHandler))
	id := must(node.Create(ctx, "orders"))
	must(s.Backup(ctx, leaked.bucket))
	before := node.Cached(id)

	require.NoError(t, s.RotateDataKeys(ctx, master(2), func(ctx context.Context, seal func([]byte) ([]byte, error), write bool) error {
		require.Zero(t, node.Cached(id).Versions()[0], "no node writes before all can read")
		require.ErrorIs(t, node.AddClusterKey(ctx, must(seal(NewCache(s, nil).PublicKey())), write), ErrUnknownKey)
		return deliverTo(node)(ctx, seal, write)
	}))
	require.True(t, before.Dropped())
	v, secret := writing(node.Cached(id))
	require.NotEqual(t, before.Secret(), secret)
	requireOnly(t, p.opens(t, master(1)), keys.ErrWrongMaster)
	unstored := must(sealFor(node.PublicKey(), s.ring.extend().newest()))
	require.ErrorIs(t, node.AddClusterKey(ctx, unstored, true), ErrUnknownKey)

	// The old master key and the old copy open neither the new version nor a new log's key.
	thief := leaked.open(t, master(1))
	_, err := must(thief.Get(ctx, id)).SecretOf(v)
	require.ErrorIs(t, err, keys.ErrMissing)
	later := must(node.Create(ctx, "later"))
	data, _ := p.Object(keysPrefix + later.String())
	leaked.Put(keysPrefix+later.String(), data)
	_, err = thief.Get(ctx, later)
	require.ErrorIs(t, err, keys.ErrMissing)

	// Later rotations, a backup, and a restore from the old copy keep every version.
	leaked.Lose(keysPrefix + later.String())
	require.NoError(t, p.open(t, master(2)).RotateDataKeys(ctx, master(3), deliverTo(node)))
	require.NoError(t, p.open(t, master(3)).Rotate(ctx, master(4), false))
	must(thief.Backup(ctx, p.bucket))
	must(p.open(t, master(4)).Backup(ctx, leaked.bucket))
	for _, at := range []*place{p, leaked} {
		k := must(at.open(t, master(4)).Get(ctx, id))
		require.Equal(t, node.Cached(id).Versions(), k.Versions())
		require.Equal(t, secret, must(k.SecretOf(v)))
		require.Equal(t, before.Secret(), must(k.SecretOf(0)))
		requireKey(t, at.open(t, master(4)), node.Cached(later))
	}
}

// TestNewDataKeysInterrupted: wherever the rotation stops, no later one loses a key that a node writes with.
func TestNewDataKeysInterrupted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		refusals := 0
		for n, done := 0, false; !done; n++ {
			p := newPlace()
			s := p.open(t, master(1))
			id := create(t, s, "orders").ID()
			node := NewCache(s, slog.New(slog.DiscardHandler))
			done = s.RotateDataKeys(crashAt(t, p, n), master(2), deliverTo(node)) == nil
			p.faults.Hook(nil)
			if restarted, err := Open(t.Context(), p.bucket, master(2)); err == nil {
				node = NewCache(restarted, slog.New(slog.DiscardHandler))
			}
			v, secret := writing(must(node.Key(t.Context(), id)))

			if v != 0 {
				require.ErrorIs(t, s.Rotate(t.Context(), master(3), false), keys.ErrWrongMaster, "it would delete the new cluster key")
				refusals++
			}
			require.NoError(t, s.RotateDataKeys(t.Context(), master(2), deliverTo(node)))
			requireOnly(t, p.opens(t, master(1)), keys.ErrWrongMaster)
			require.Equal(t, secret, must(must(p.open(t, master(2)).Get(t.Context(), id)).SecretOf(v)))
		}
		require.Greater(t, refusals, 5)

		p := newPlace()
		err := p.open(t, master(1)).RotateDataKeys(t.Context(), master(2), func(context.Context, func([]byte) ([]byte, error), bool) error {
			return errors.New("a node does not answer")
		})
		require.ErrorIs(t, err, ErrUnfinished)
		require.NoError(t, p.opens(t, master(1)))
	})
}

// A node that starts after an interrupted rotation writes with the new key too, so it must record that key.
func TestAStartRecordsTheClusterKey(t *testing.T) {
	bucket, p, leaked, ctx := newPlace(), newPlace(), newPlace(), t.Context()
	finish := func(at *place, m Master) error {
		_, err := must(Prepare(ctx, bucket.bucket, at.bucket, m)).Finish(ctx, nil, func() Owner { return original })
		return err
	}
	require.NoError(t, finish(p, master(1)))
	s := p.open(t, master(1))
	must(s.Backup(ctx, leaked.bucket))
	require.NoError(t, s.RotateDataKeys(ctx, master(2), deliverTo()))
	require.Empty(t, bucket.Keys(keys.InUsePrefix))

	require.NoError(t, finish(p, master(2)))
	id := p.open(t, master(2)).Writing()
	record, _ := bucket.Object("cluster-keys/" + id.String())
	require.Equal(t, `{"version":1,"cluster_key":"`+id.String()+"\"}\n", string(record))
	require.Equal(t, &OutdatedError{leaked.bucket.URL(), id}, finish(leaked, master(1)))
}
