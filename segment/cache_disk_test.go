package segment

import (
	"bytes"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// mapDisk is a DiskCache that checks nothing itself. Not safe for concurrent use.
type mapDisk struct {
	entries map[string][]byte
	refused int
}

func newMapDisk() *mapDisk { return &mapDisk{entries: make(map[string][]byte)} }

func (d *mapDisk) Has(key string) bool         { return d.entries[key] != nil }
func (d *mapDisk) Put(key string, data []byte) { d.entries[key] = data }

func (d *mapDisk) Get(key string, accept func([]byte) error) bool {
	if !d.Has(key) {
		return false
	}
	if accept(d.entries[key]) != nil {
		d.refused++
		delete(d.entries, key)
	}
	return d.Has(key)
}

// coldGets reads logs with an empty cache in memory, and returns the number of GETs.
func coldGets(t *testing.T, b *built, v View, d *mapDisk, logs ...fragment.LogID) (gets int) {
	t.Helper()
	r := NewReader(b.store, NewCache(16<<20), d)
	defer r.Close()
	for _, log := range logs {
		gets += getsOf(t, b, r, v, log)
	}
	return gets
}

func sharedByThree(int) []fragment.LogID { return []fragment.LogID{1, 2, 3} }

// Log 1 is read by ranges, and log 2 by whole fragments. After that, the disk cache serves
// them, their indexes, and log 3 too.
func TestDiskCacheServesSlicesFragmentsAndIndexes(t *testing.T) {
	b := build(t, 10, Options{CutFragments: 4}, sharedByThree)
	v, d := b.sealed(), newMapDisk()
	require.Equal(t, 10+10+3, coldGets(t, b, v, d, 1, 2))
	require.Len(t, d.entries, 10+10+3)
	for log := range b.sent {
		require.Zero(t, coldGets(t, b, v, d, log), "log %d", log)
	}
}

// The reader does not trust the disk cache. It refuses entries that are damaged, and those
// of another cluster with the same keys and LSNs, and replaces them from the store.
func TestDiskCacheIsCheckedAgainstTheRow(t *testing.T) {
	b, other := build(t, 3, Options{}, sharedByThree), build(t, 3, Options{}, sharedByThree)
	v, ours, theirs := b.sealed(), newMapDisk(), newMapDisk()
	coldGets(t, b, v, ours, 1, 2)
	coldGets(t, other, other.sealed(), theirs, 1, 2)
	damaged := newMapDisk()
	for key, data := range ours.entries {
		damaged.entries[key] = bytes.Clone(data)
		damaged.entries[key][len(data)/2] ^= 1
	}
	for name, bad := range map[string]*mapDisk{"another cluster's": theirs, "damaged": damaged} {
		for _, log := range []fragment.LogID{1, 2} { // from slices, from whole fragments
			d := &mapDisk{entries: maps.Clone(bad.entries)}
			require.Equal(t, 3+1, coldGets(t, b, v, d, log), name)
			require.GreaterOrEqual(t, d.refused, 3, name)
			require.Zero(t, coldGets(t, b, v, d, log), name)
		}
	}
}

// Objects that are damaged or foreign in the store do not enter the disk cache, whether
// they are read by range or whole.
func TestOnlyVerifiedBytesEnterTheDiskCache(t *testing.T) {
	b, other := build(t, 2, Options{}, sharedByThree), build(t, 2, Options{}, sharedByThree)
	v, d := b.sealed(), newMapDisk()
	damaged := bytes.Clone(b.object(1))
	damaged[fragment.HeadLen+30] ^= 1
	b.mem.Put(chainKey(1), damaged)
	b.mem.Put(chainKey(2), other.object(2))
	x, err := NewReader(b.store, nil, nil).Final(t.Context(), v)
	require.NoError(t, err)
	rows := x.Find(1, 1)
	require.Len(t, rows, 2)
	for _, row := range rows {
		r := NewReader(b.store, NewCache(16<<20), d)
		r.cache.putSlice(keyOf(testChain.Epoch, row), 2, b.sent[2][:1], 1, classScan) // makes the first read a whole one
		for range 2 {
			s, err := r.Slice(t.Context(), testChain.Epoch, stayOf(1), row)
			require.NoError(t, err)
			require.NotEmpty(t, s.Damage)
		}
		r.Close()
	}
	b.mem.Put(v.Sealed.Index.Key, []byte("damaged"))
	_, err = NewReader(b.store, nil, d).Final(t.Context(), v) // rebuilds it
	require.NoError(t, err)
	require.Empty(t, d.entries)
}
