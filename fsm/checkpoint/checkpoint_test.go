package checkpoint_test

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

var update = flag.Bool("update", false, "write the golden files anew")

// history returns a state that uses every record and field of feature level 2.
func history(t *testing.T) *fsm.State {
	ref := func(key string) fragment.IndexRef { return fragment.IndexRef{Key: key, Size: 300, Checksum: 7} }
	s := fsm.New()
	for _, c := range []*fsmpb.Command{
		fsm.NewInitCluster(fragment.ClusterID{1}, fsm.LevelCollection),
		fsm.NewRegisterBoot(fsm.Node{Identity: "n1-a", Name: "n1", Boot: 1, Feature: fsm.LevelCollection}),
		fsm.NewGrantChain("n1-a", 1, fsm.Grant{Window: 8}),
		fsm.NewGrantChain("n1-a", 1, fsm.Grant{Window: 8}),
		fsm.NewCreateLog("orders", fsm.LogConfig{EntryBytesMax: 100, RetentionAge: 1e9, RetentionBytes: 1 << 30}, 5),
		fsm.NewAttach(1, 2, 1, 0, false),
		fsm.NewAddCut(2, fragment.Cut{From: 1, To: 5, Index: ref(fragment.IndexKey(2, 1, 5, 7))}),
		fsm.NewAddCut(2, fragment.Cut{From: 5, To: 6, Index: ref(fragment.IndexKey(2, 5, 6, 7))}),
		fsm.NewBeginCompaction(2, 1, 5, 0),
		fsm.NewCompact(2, fragment.Job{Incarnation: 1, Index: 9}, ref(fragment.CompactedIndexKeys(2, fragment.Job{Incarnation: 1, Index: 9})[0])),
		fsm.NewBeginCompaction(2, 1, 5, 1),
		fsm.NewSetHold(1, "audit", 4),
		fsm.NewExpire(99, []fsm.Expiry{{Log: 1, Version: 1, Before: 3}}),
		fsm.NewBeginSeal(1, 0, "n1-a"),
		fsm.NewSeal(1, fsm.Seal{At: 1, Index: ref(fragment.IndexKey(1, 1, 1, 7))}),
		fsm.NewRetireChains([]fragment.Epoch{1}),
		fsm.NewRequestCuts(),
		fsm.NewCutsDone(2, 17),
		fsm.NewCollected(10, 100, 4, 4000),
		fsm.NewPauseCollection(true),
	} {
		apply(t, s, c)
	}
	return s
}

func apply(t *testing.T, s *fsm.State, c *fsmpb.Command) {
	r, err := s.Apply(s.AppliedIndex()+1, c)
	require.NoError(t, err)
	require.NoError(t, r.Err, "%v", c)
}

func snapshot(t *testing.T, s *fsm.State) []byte {
	var b bytes.Buffer
	require.NoError(t, s.Snapshot(&b))
	return b.Bytes()
}

func TestGolden(t *testing.T) {
	mem, s := blobtest.NewMem(), history(t)
	store := blobstore.New(mem, blobstore.Options{})
	id, err := checkpoint.Write(t.Context(), store, s)
	require.NoError(t, err)
	require.Equal(t, []string{"checkpoint-parts/0000000000000001-0000000000000014-0000000000000000", "checkpoints/0000000000000001-0000000000000014"}, mem.Keys(""))
	for file, key := range map[string]string{"testdata/manifest.json": id.Key(), "testdata/part.bin": id.PartKey(0)} {
		got, _ := mem.Object(key)
		if *update {
			require.NoError(t, os.WriteFile(file, got, 0o644))
		}
		want, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Equal(t, want, got, file)
		parsed, ok := checkpoint.ParseKey(key)
		require.True(t, ok)
		require.Equal(t, id, parsed)
	}
	back, err := checkpoint.Read(t.Context(), store, id, nil)
	require.NoError(t, err)
	require.Equal(t, snapshot(t, s), snapshot(t, back))
	require.Equal(t, s.Collection(), back.Collection())
	_, err = checkpoint.Write(t.Context(), store, back)
	require.NoError(t, err, "the same again")
}

func TestGoldenOfLevel4(t *testing.T) { testGoldenOfLevel(t, 4) }
func TestGoldenOfLevel5(t *testing.T) { testGoldenOfLevel(t, 5) }
func TestGoldenOfLevel6(t *testing.T) { testGoldenOfLevel(t, 6) }
func TestGoldenOfLevel7(t *testing.T) { testGoldenOfLevel(t, 7) }

func testGoldenOfLevel(t *testing.T, level uint64) {
	mem, s := blobtest.NewMem(), fsm.New()
	apply(t, s, fsm.NewInitCluster(fragment.ClusterID{1}, level))
	apply(t, s, fsm.NewCreateLog("patients", fsm.LogConfig{EntryBytesMax: 100, Key: fragment.KeyID{7}}, 5))
	store := blobstore.New(mem, blobstore.Options{})
	id, err := checkpoint.Write(t.Context(), store, s)
	require.NoError(t, err)
	for file, key := range map[string]string{fmt.Sprintf("testdata/manifest%d.json", level): id.Key(), fmt.Sprintf("testdata/part%d.bin", level): id.PartKey(0)} {
		got, _ := mem.Object(key)
		if *update {
			require.NoError(t, os.WriteFile(file, got, 0o644))
		}
		want, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Equal(t, want, got, file)
	}
	back, err := checkpoint.Read(t.Context(), store, id, nil)
	require.NoError(t, err)
	require.Equal(t, snapshot(t, s), snapshot(t, back))

	manifest, _ := mem.Object(id.Key())
	mem.Put(id.Key(), bytes.Replace(manifest, fmt.Appendf(nil, `"version":%d`, level), []byte(`"version":99`), 1))
	_, _, err = checkpoint.Newest(t.Context(), store)
	var newer *fragment.VersionError
	require.ErrorAs(t, err, &newer)
	require.NotErrorIs(t, err, fragment.ErrCorrupt)
}

func TestNewestAndFreshness(t *testing.T) {
	mem, s := blobtest.NewMem(), history(t)
	store := blobstore.New(mem, blobstore.Options{})
	none, _, err := checkpoint.Newest(t.Context(), store)
	require.NoError(t, err)
	require.Nil(t, none)
	var ids []checkpoint.ID
	for range 3 {
		apply(t, s, fsm.NewBeginCollection())
		id, err := checkpoint.Write(t.Context(), store, s)
		require.NoError(t, err)
		ids = append(ids, id)
	}
	require.ErrorIs(t, checkpoint.CheckFresh(t.Context(), store, ids[0]), checkpoint.ErrStale)
	require.NoError(t, checkpoint.CheckFresh(t.Context(), store, ids[1]))
	require.NoError(t, checkpoint.CheckFresh(t.Context(), store, checkpoint.ID{Incarnation: 2, Index: 1}))

	// Any flipped bit either is noticed, so that the checkpoint before is used, or changes nothing.
	for _, key := range []string{ids[2].Key(), ids[2].PartKey(0)} {
		whole, _ := mem.Object(key)
		for i := range whole {
			damaged := bytes.Clone(whole)
			damaged[i] ^= 1 << (i % 8)
			mem.Put(key, damaged)
			got, skipped, err := checkpoint.Newest(t.Context(), store)
			require.NoError(t, err, "byte %d of %s", i, key)
			if skipped == nil {
				require.Equal(t, snapshot(t, s), snapshot(t, got))
			} else {
				require.Equal(t, ids[1], checkpoint.Of(got))
			}
		}
		mem.Put(key, whole)
	}

	require.True(t, mem.Lose(ids[2].PartKey(0)))
	require.True(t, mem.Lose(ids[1].PartKey(0)))
	_, _, err = checkpoint.Newest(t.Context(), store)
	require.ErrorContains(t, err, "no checkpoint can be read", "the oldest may name deleted objects")
}
