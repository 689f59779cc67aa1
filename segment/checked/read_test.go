package checked

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
)

var ours, theirs = fragment.ClusterID{1}, fragment.ClusterID{2}

type sample struct {
	key   string
	class Class
	data  []byte
}

// samples returns an intact object of each class. Objects of one class differ in one field of their keys.
func samples(t *testing.T, cluster fragment.ClusterID) (all []sample) {
	encode := func(h fragment.Head, d *fragment.Directory) []byte {
		h.Cluster = cluster
		return bytes.Join(fragment.Encode(h, d).Parts, nil)
	}
	record := func(key string, class Class, r any) {
		data, err := json.Marshal(r)
		require.NoError(t, err)
		all = append(all, sample{key, class, data})
	}
	for _, n := range []uint64{3, 4} {
		for _, e := range []fragment.Epoch{7, 8} {
			seal := encode(fragment.Head{Kind: fragment.KindSeal, Epoch: e, N: n}, &fragment.Directory{Seal: &fragment.Seal{Node: "a", Boot: 1}})
			all = append(all, sample{fragment.ChainKey(e, n), ChainObject, seal})
			index := encode(fragment.Head{Kind: fragment.KindIndex, Epoch: e, N: n}, &fragment.Directory{Index: &fragment.Index{From: 1, To: n}})
			all = append(all, sample{fragment.IndexKey(e, 1, n, fragment.Checksum(index)), Index, index})
		}
		part := append(cluster[:], byte(n))
		all = append(all, sample{PartID{To: n, Digest: DigestOf(part)}.Keys(7)[0], IndexPart, part})
		for _, identity := range []string{"a", "b"} {
			record(fragment.BootKey(identity, n), Boot, BootRecord{Cluster: cluster.String(), Identity: identity, Boot: n})
		}
		record(fragment.IncarnationKey(n), Incarnation, IncarnationRecord{Cluster: cluster.String(), Incarnation: n})
	}
	record(fragment.ClusterKey, Cluster, ClusterRecord{Cluster: cluster.String()})
	return all
}

func TestSecondRead(t *testing.T) {
	for _, s := range samples(t, ours) {
		name := Parse(ours, s.key)
		require.Equal(t, s.class, name.Class, s.key)
		depths := []Depth{Whole}
		if s.class == ChainObject || s.class == Index {
			depths = []Depth{Head, Directory, Whole}
		}
		for _, depth := range depths {
			mem := blobtest.NewMem()
			check := func(badResponses int, want Verdict, requests int) {
				t.Helper()
				store := blobtest.NewFaults(mem)
				if badResponses > 0 {
					store.Add(blobtest.Fault{Flip: 1, Count: badResponses})
				}
				_, err := Read(t.Context(), store, name, depth)
				require.Equal(t, want, VerdictOf(err), "%s: %v", s.key, err)
				require.Equal(t, requests, store.Count(blobtest.Read), s.key)
			}
			check(0, Missing, 1)
			mem.Put(s.key, s.data)
			check(0, Intact, 1)
			check(1, Intact, 2)
			check(2, Damaged, 2)
		}
	}
}

func TestObjectBelongsOnlyUnderItsKey(t *testing.T) {
	mine, foreign := samples(t, ours), samples(t, theirs)
	for i, place := range mine {
		name := Parse(ours, place.key)
		for j, s := range append(mine, foreign...) {
			_, err := name.Check(s.data)
			switch {
			case i == j, place.class == Cluster && s.class.IsRecord() && j < len(mine): // each record names its cluster
				require.NoError(t, err, "%s under %s", s.key, place.key)
			case s.class == place.class && s.class != IndexPart:
				require.Equal(t, Misplaced, VerdictOf(err), "%s under %s", s.key, place.key)
			default:
				require.ErrorIs(t, err, fragment.ErrCorrupt, "%s under %s", s.key, place.key)
			}
		}
	}
}

func TestCheckHead(t *testing.T) {
	job := fragment.Job{Incarnation: 1, Index: 9}
	pack := fragment.Head{Kind: fragment.KindPack, Cluster: ours, Epoch: 7, N: 2, Incarnation: 1, Applied: 9}
	root := fragment.Head{Kind: fragment.KindRoot, Cluster: ours, Epoch: 7, N: 2}
	gap := fragment.Head{Kind: fragment.KindGap, Cluster: ours, Epoch: 7, N: 2}
	compacted := Parse(ours, fragment.CompactedIndexKeys(7, job)[1])
	longer := compacted
	longer.To = 3
	seal := At(ours, 7, fragment.ObjectID{N: 2})
	seal.Kinds = []fragment.Kind{fragment.KindSeal}
	for what, c := range map[string]struct {
		name Name
		fits fragment.Head
	}{
		"pack":            {Parse(ours, fragment.PackKey(7, job, 2)), pack},
		"any cluster":     {At(fragment.ClusterID{}, 7, fragment.ObjectID{Job: job, N: 2}), pack},
		"another cluster": {name: Parse(theirs, fragment.PackKey(7, job, 2))},
		"another pack":    {name: Parse(ours, fragment.PackKey(7, job, 1))},
		"another job":     {name: Parse(ours, fragment.PackKey(7, fragment.Job{Incarnation: 1, Index: 8}, 2))},
		"compacted index": {compacted, root},
		"another range":   {name: longer},
		"chain object":    {Parse(ours, fragment.ChainKey(7, 2)), gap},
		"only a seal":     {name: seal},
		"foreign key":     {name: Parse(ours, "chains/readme")},
	} {
		for _, h := range []fragment.Head{pack, root, gap} {
			require.Equal(t, h == c.fits, c.name.CheckHead(h) == nil, "%s: a %s", what, h.Kind)
		}
	}
}

func TestNewerObjectAndFailingStoreAreNoDamage(t *testing.T) {
	mem := blobtest.NewMem()
	name := At(ours, 7, fragment.ObjectID{N: 3})
	unknown := fragment.Encode(fragment.Head{Kind: 200, Cluster: ours, Epoch: 7, N: 3}, &fragment.Directory{})
	mem.Put(name.Key, bytes.Join(unknown.Parts, nil))
	store := blobtest.NewFaults(mem)
	_, err := Read(t.Context(), store, name, Whole)
	require.Equal(t, Newer, VerdictOf(err))
	require.ErrorContains(t, err, name.Key)

	failing := store.Add(blobtest.Fault{Before: blobtest.ErrFault})
	_, err = Read(t.Context(), store, name, Whole)
	require.Equal(t, Unanswered, VerdictOf(err))
	require.Equal(t, 1, failing.Hits())
}

func TestDoubtedErrorIsReadAgainAndReturnedAsItWas(t *testing.T) {
	reads := 0
	_, err := Twice(func() (int, error) {
		reads++
		return reads, Doubt(blobtest.ErrFault)
	})
	require.Equal(t, 2, reads)
	require.Equal(t, blobtest.ErrFault, err)
}
