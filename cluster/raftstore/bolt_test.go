package raftstore

import (
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func newBolt(t *testing.T) *BoltStore {
	t.Helper()
	s, err := OpenBolt(filepath.Join(t.TempDir(), BoltName), true)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

// TestBoltKeepsTheReleasedFormat compares with the bytes that 0.8.0 stores for the same entry and value.
func TestBoltKeepsTheReleasedFormat(t *testing.T) {
	const released = "\x86\xaaAppendedAt\xaf\x01\x00\x00\x00\x0e\xfb=\xf2%\x00\x00\x00\x06\xff\xff" +
		"\xa4Data\xa7members\xaaExtensions\xa4sum!\xa5Index\xcd\x01\x02\xa4Term\x03\xa4Type\x05"
	entry := raft.Log{
		Index: 258, Term: 3, Type: raft.LogConfiguration, Data: []byte("members"), Extensions: []byte("sum!"),
		AppendedAt: time.Date(2040, 1, 2, 3, 4, 5, 6, time.UTC),
	}
	s := newBolt(t)
	require.NoError(t, s.StoreLog(&entry))
	require.NoError(t, s.Set([]byte("k"), []byte("v")))

	stored, err := s.read([]byte("logs"), []byte{0, 0, 0, 0, 0, 0, 1, 2}, errNotFound)
	require.NoError(t, err)
	require.Equal(t, released, string(stored))
	stored, err = s.read([]byte("conf"), []byte("k"), errNotFound)
	require.NoError(t, err)
	require.Equal(t, "v", string(stored))

	var got raft.Log
	require.NoError(t, s.GetLog(258, &got))
	require.Equal(t, entry, got)
}

// TestBoltAgreesWithTheStoreInMemory appends, and deletes prefixes and suffixes that span many pages.
func TestBoltAgreesWithTheStoreInMemory(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	bolt, model := newBolt(t), raft.NewInmemStore()
	first, last := uint64(1), uint64(0)
	for range 40 {
		var entries []*raft.Log
		for range 1 + random.IntN(300) {
			last++
			entries = append(entries, &raft.Log{Index: last, Term: random.Uint64(), Data: make([]byte, 1+random.IntN(500))})
		}
		from := first + random.Uint64N(last-first+1)
		to := last
		suffix := random.IntN(2) == 0
		if !suffix {
			from, to = first, from
		}
		for _, s := range []raft.LogStore{bolt, model} {
			require.NoError(t, s.StoreLogs(entries))
			require.NoError(t, s.DeleteRange(from, to))
		}
		for index := first; index <= last; index++ {
			var got, want raft.Log
			require.Equal(t, model.GetLog(index, &want), bolt.GetLog(index, &got), "entry %d", index)
			require.Equal(t, want, got)
		}
		if suffix {
			last = from - 1
		} else {
			first = to + 1
		}

		wantFirst, wantLast := first, last
		if first > last {
			wantFirst, wantLast = 0, 0
		}
		gotFirst, err := bolt.FirstIndex()
		require.NoError(t, err)
		require.Equal(t, wantFirst, gotFirst)
		gotLast, err := bolt.LastIndex()
		require.NoError(t, err)
		require.Equal(t, wantLast, gotLast)
	}
}
