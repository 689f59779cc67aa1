package e2e

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// Damaged and missing objects are reported with their entries by every run, and the rest is
// copied. Once the source is repaired, so is the copy.
func TestDamagedSource(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.history()
		w.appendTail("a", 2)
		intact := blobtest.NewMem()
		_, err := w.try(intact)
		require.NoError(t, err)

		pack, sealed, tail := holding(t, w.source, "packs/", "b", 3), holding(t, w.source, "chains/", "b", 15), holding(t, w.source, "chains/", "a", 24)
		was := map[string][]byte{pack: flip(t, w.source, pack, entry("b", 3)), tail: flip(t, w.source, tail, entry("a", 24))}
		was[sealed], _ = w.source.Object(sealed)
		require.True(t, w.source.Lose(sealed))
		for range 2 {
			r, err := w.try(w.target)
			var damage *backup.DamageError
			require.ErrorAs(t, err, &damage)
			require.EqualValues(t, 3, damage.Total)
			ranges := make(map[string][]backup.Range)
			for _, d := range r.Damaged {
				ranges[d.Object] = d.Ranges
			}
			require.Equal(t, map[string][]backup.Range{
				pack: {{Log: "b", First: 1, End: 13}}, sealed: {{Log: "b", First: 15, End: 16}}, tail: {{Log: "a", First: 24, End: 25}},
			}, ranges)
			for _, key := range intact.Keys("") {
				_, there := w.target.Object(key)
				require.Equal(t, key != sealed, there, key)
			}
		}
		for key, b := range was {
			w.source.Put(key, b)
		}
		r := w.backUp()
		require.EqualValues(t, 3, r.CopiedObjects)
		require.Empty(t, w.target.Keys("backup/damaged/"))
		requireRestores(t, w.target, r.Logs)
	})
}

// A fragment with good checksums under another's key is not taken for that one, and a hole in
// a tail is not taken for its end.
func TestMisplacedAndMissingFragments(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 8)
		w.appendTail("a", 4)
		inCut, inTail := holding(t, w.source, "chains/", "a", 2), holding(t, w.source, "chains/", "a", 10)
		other, _ := w.source.Object(holding(t, w.source, "chains/", "a", 3))
		w.source.Put(inCut, other)
		require.True(t, w.source.Lose(inTail))
		r, err := w.try(w.target)
		require.ErrorContains(t, err, inCut)
		require.ErrorContains(t, err, "log a, LSN 2 to 2")
		require.Len(t, r.Damaged, 2)
		require.Equal(t, backup.Damage{Object: inTail, Reason: "it is missing", Ranges: []backup.Range{{Log: "a", First: 10, End: 11}}}, r.Damaged[1])
		require.Equal(t, []backup.Range{{Log: "a", First: 1, End: 13}}, r.Logs)
	})
}

// The newest fragments of an open chain are lost, and only a trim shows that they existed.
func TestShortTail(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 1)
		w.appendTail("a", 3)
		s, err := fsm.Restore(bytes.NewReader(w.frozen), nil)
		require.NoError(t, err)
		l, _ := s.LogByName("a")
		result, err := s.Apply(s.AppliedIndex()+1, fsm.NewTrim(l.ID, 5, 5))
		require.NoError(t, errors.Join(err, result.Err))
		var trimmed bytes.Buffer
		require.NoError(t, s.Snapshot(&trimmed))
		w.frozen = trimmed.Bytes()
		key := holding(t, w.source, "chains/", "a", 4)
		require.True(t, w.source.Lose(key))
		_, err = w.try(w.target)
		require.ErrorContains(t, err, key+": the chain ends here, but the metadata know of later entries")
	})
}

// The source loses its newest fragment unnoticed, and seals the chain in its place. The copy
// has the only version of that fragment, and keeps it.
func TestSealInPlaceOfCopiedFragment(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 1)
		w.appendTail("a", 3)
		first := w.backUp()
		w.proc.Crash()
		require.True(t, w.source.Lose(holding(t, w.source, "chains/", "a", 4)))
		w.start()
		w.frozen = nil
		_, err := w.try(w.target)
		require.ErrorContains(t, err, "lost and replaced with a seal")
		requireRestores(t, w.target, first.Logs)
	})
}

// Lost indexes are made again, from the other copy or from the fragments.
func TestLostIndexesAreRebuilt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.history()
		intact := blobtest.NewMem()
		_, err := w.try(intact)
		require.NoError(t, err)
		indexes := intact.Keys("index/")
		lost := []string{indexes[len(indexes)-1]}
		for _, key := range intact.Keys("packs/") {
			if strings.HasSuffix(key, "index-a") {
				lost = append(lost, key)
			}
		}
		require.Greater(t, len(lost), 1)
		for _, key := range lost {
			require.True(t, w.source.Lose(key))
		}
		w.backUp()
		for _, key := range lost {
			require.Equal(t, objects(intact)[key], objects(w.target)[key], key)
		}
	})
}

// A target that returns other bytes than it was given fails the backup, and does not keep the object.
func TestTargetIsReadBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 3)
		key := holding(t, w.source, "chains/", "a", 2)
		target := blobtest.NewFaults(w.target)
		flipped := target.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: key, Flip: 130})
		_, err := w.try(target)
		require.ErrorContains(t, err, key+" has other bytes than were stored")
		require.Equal(t, 2, flipped.Hits(), "one bad response is no damage, so it reads again")
		require.Empty(t, w.target.Keys(key))
	})
}
