package keystore

import (
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// delayCreate holds the next create below a prefix back, so that its caller repeats it. arrive carries it out.
func (p *place) delayCreate(prefix string) (arrive func()) {
	late := p.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: prefix, Late: true, Count: 1})
	return func() {
		late.Release()
		time.Sleep(time.Second)
	}
}

func TestLateCreateBringsNoErasedKeyBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p, ctx := newPlace(), t.Context()
		s := p.open(t, master(1))
		arrive := p.delayCreate(keysPrefix)
		erased := create(t, s, "erased")
		kept := create(t, s, "kept")
		require.NoError(t, s.Destroy(ctx, erased.ID()))
		arrive()
		require.Len(t, p.Keys(keysPrefix), 2)

		_, err := s.Get(ctx, erased.ID())
		requireOnly(t, err, keys.ErrErased)
		_, sweepErr := NewCache(s, slog.New(slog.DiscardHandler)).sweep(ctx, true)
		require.NoError(t, sweepErr)
		require.Equal(t, []string{keysPrefix + kept.ID().String()}, p.Keys(keysPrefix))
	})
}

func TestLateCreateBringsNoMasterKeyBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p, copied, ctx := newPlace(), newPlace(), t.Context()
		s := p.open(t, master(1))
		arrive := p.delayCreate(masterPrefix)
		require.NoError(t, s.Rotate(ctx, master(2), false))
		arriveInCopy := copied.delayCreate(masterPrefix)
		must(s.Backup(ctx, copied.bucket))
		require.NoError(t, s.Rotate(ctx, master(3), false))
		require.NoError(t, s.Rotate(ctx, master(4), true))
		must(s.Backup(ctx, copied.bucket))
		arrive()
		arriveInCopy()

		for _, at := range []*place{p, copied} {
			require.Len(t, at.Keys(masterPrefix), 3)
			requireOnly(t, at.opens(t, master(2)), keys.ErrWrongMaster)
		}
		must(s.Backup(ctx, copied.bucket))
		_, sweepErr := NewCache(s, slog.New(slog.DiscardHandler)).sweep(ctx, true)
		require.NoError(t, sweepErr)
		for _, at := range []*place{p, copied} {
			require.Len(t, at.Keys(masterPrefix), 2)
			require.NoError(t, at.opens(t, master(3)))
			require.NoError(t, at.opens(t, master(4)))
		}
	})
}

func TestLostWrappingReplacesNone(t *testing.T) {
	p, older, ctx := newPlace(), newPlace(), t.Context()
	s := p.open(t, master(1))
	must(s.Backup(ctx, older.bucket))
	require.NoError(t, s.Rotate(ctx, master(2), false))
	p.Lose(wrappingKey(s.ID(), 2))

	must(older.open(t, master(1)).Backup(ctx, p.bucket))
	require.NoError(t, p.open(t, master(1)).Rotate(ctx, master(3), true))
	require.NoError(t, p.opens(t, master(1)))
}

func TestRotationAtAFreedNumberChangesNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p, ctx := newPlace(), t.Context()
		s := p.open(t, master(1))
		slow := p.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: masterPrefix, Hang: true, Count: 1})
		rotated := make(chan error)
		go func() { rotated <- s.Rotate(ctx, master(2), false) }()
		require.NoError(t, slow.Wait(ctx, 1))
		require.NoError(t, s.Rotate(ctx, master(3), false))
		require.NoError(t, s.Rotate(ctx, master(4), false))
		slow.Release()
		require.ErrorIs(t, <-rotated, ErrConcurrent)
		require.Equal(t, []string{wrappingKey(s.ID(), 3)}, p.Keys(masterPrefix))
	})
}

// TestGoldenReplaces fixes the name of the record, as docs/internals/format.md derives it.
func TestGoldenReplaces(t *testing.T) {
	p := newPlace()
	s := p.open(t, master(1))
	require.NoError(t, s.Rotate(t.Context(), master(2), false))
	id := must(hkdf.Key(sha256.New, p.fields(wrappingKey(s.ID(), 2)).Wrapped, nil, "wpd key id", 16))
	require.Equal(t, []string{"replaces/" + hex.EncodeToString(id)}, p.Keys("replaces/"))
}
