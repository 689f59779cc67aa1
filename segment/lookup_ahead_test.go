package segment

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// blockWorld is an index part with a block of the same size for each log.
type blockWorld struct {
	*testing.T
	Store
	mem    *blobtest.Mem
	part   indexstore.Part
	body   []byte
	reader *Reader
	reads  []int // in blocks
}

func newBlockWorld(t *testing.T, logs fragment.LogID) *blockWorld {
	w := &blockWorld{T: t, mem: blobtest.NewMem(), part: indexstore.Part{ID: checked.PartID{To: 2}}}
	for log := fragment.LogID(1); log <= logs; log++ {
		b := slices.Concat(encodeIndex(testChain, &fragment.Index{From: 1, To: 2, States: []fragment.LogState{{Log: log, Attachment: 1, End: 2}}}).Parts...)
		w.part.Blocks = append(w.part.Blocks, indexstore.Block{
			First: indexstore.Position{Log: log}, Offset: uint32(len(w.body)), Length: uint32(len(b)), Checksum: fragment.Checksum(b),
		})
		w.body = append(w.body, b...)
	}
	for _, key := range w.part.ID.Keys(testChain.Epoch) {
		w.mem.Put(key, w.body)
	}
	w.Store = blobstore.New(w.mem, blobstore.Options{})
	w.reader = NewReader(w, NewCache(1<<20), nil)
	t.Cleanup(w.reader.Close)
	return w
}

func (w *blockWorld) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	w.reads = append(w.reads, int(length)/int(w.part.Blocks[0].Length))
	return w.Store.ReadRange(ctx, key, offset, length)
}

func (w *blockWorld) lookUp(logs ...fragment.LogID) {
	w.Helper()
	for _, log := range logs {
		x, err := w.reader.block(w.Context(), testChain.Epoch, []indexstore.Part{w.part}, indexstore.Position{Log: log})
		require.NoError(w, err)
		_, found := x.State(log)
		require.True(w, found, "log %d", log)
	}
}

func TestBlocksInOrderShareRequests(t *testing.T) {
	w := newBlockWorld(t, 60)
	for log := range fragment.LogID(60) {
		w.lookUp(log + 1)
	}
	require.Equal(t, []int{1, 1, 2, 4, 8, 16, 16, 12}, w.reads)
}

func TestBlocksOfSingleLogsAreReadAlone(t *testing.T) {
	w := newBlockWorld(t, 60)
	w.lookUp(10, 11, 30, 20, 50, 9)
	require.Equal(t, []int{1, 1, 1, 1, 1, 1}, w.reads)
}

func TestDamagedBlocksInASharedRequest(t *testing.T) {
	for name, damage := range map[string]func(body []byte, at uint32) []byte{
		"flipped":   func(body []byte, at uint32) []byte { body[at] ^= 1; return body },
		"cut short": func(body []byte, at uint32) []byte { return body[:at] },
	} {
		t.Run(name, func(t *testing.T) {
			w := newBlockWorld(t, 8)
			w.mem.Put(w.part.ID.Keys(testChain.Epoch)[0], damage(slices.Clone(w.body), w.part.Blocks[5].Offset+10))
			w.lookUp(1, 2, 3, 4, 5, 6, 7, 8)
			require.Equal(t, []int{1, 1, 2, 4, 1, 1}, w.reads[:6], "the damaged block is read again, and then its second copy")
		})
	}
}

func TestBlocksStayCachedAsTheyAreStored(t *testing.T) {
	const logs = 60
	w := newBlockWorld(t, logs)
	stored := int64(cachedBytes+2*w.part.Blocks[0].Length) * logs
	w.reader = NewReader(w, NewCache(stored/5*7), nil)
	t.Cleanup(w.reader.Close)
	for round := range 2 {
		w.reads = nil
		for log := fragment.LogID(logs); log > 0; log-- {
			w.lookUp(log)
		}
		require.Equal(t, round == 0, len(w.reads) > 0)
	}
	require.Less(t, w.reader.cache.queues[classBlock].order.Len(), logs/2, "the decoded blocks do not fit")
}
