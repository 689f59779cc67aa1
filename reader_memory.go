package wpd

import (
	"bytes"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// A Reader never returns the bytes of a chunk that others use: an embedded node shares those with its
// uploads and its cache, and a chunk's buffer serves other reads once it is freed. A short read copies
// each entry, so that a kept entry pins only itself. A long read gives each batch memory of its own,
// which is faster. That takes no copy if the node has read the batch for this Reader alone.

const (
	// shortReadBytes is how much a read returns before it counts as long.
	shortReadBytes = 1 << 20
	// shortEntryBytesMin is the least that an entry counts towards shortReadBytes.
	shortEntryBytesMin = shortReadBytes/fragment.BatchEntriesMax + 1
	// uncopiedBytesMin is the smallest batch of a private chunk that is not copied. An entry of it pins the
	// whole slice, which would be out of all proportion for a small batch.
	uncopiedBytesMin = 256 << 10
)

// freesChunks is what all Readers tell their streams. It is never changed.
var freesChunks = api.ReadMemory{FreesChunks: true, PrivateChunks: true}

// memoryOptions returns nil for a service of the program's own, which may keep the chunks that pass it.
func (c *Client) memoryOptions() *api.ReadMemory {
	if c.dialled || c.node != nil {
		return &freesChunks
	}
	return nil
}

// readMemory is a Reader's state for the ownership of its entries.
type readMemory struct {
	copies  bool            // the entries of the open batch are copied one by one
	copied  int             // towards shortReadBytes
	scratch *api.ReadBuffer // holds the open batch, if that is compressed and copies is set
}

// openEntries verifies a batch of r.chunk, and starts the walk over it at an LSN.
func (r *Reader) openEntries(b fragment.Batch, from LSN) (entries fragment.Entries, err error) {
	m := &r.memory
	m.scratch.Free()
	m.copies = m.copied < shortReadBytes && b.Count() > 1
	if m.copies {
		err = b.Verify(r.log)
	} else {
		m.copied = min(m.copied+max(b.RawLen(), shortEntryBytesMin), shortReadBytes)
		b, err = r.ownBatch(b)
	}
	if err != nil {
		return fragment.Entries{}, err
	}
	compressed := b.Codec() == CodecS2 || b.Codec() == CodecZstd
	if m.copies && compressed {
		m.scratch = api.NewReadBuffer(b.RawLen())
		entries, err = b.EntriesInto(m.scratch.Bytes())
	} else {
		entries, err = b.Entries()
	}
	if err == nil && !b.Sparse() {
		entries.Skip(int(from - b.From()))
	}
	return entries, err
}

// ownBatch verifies a batch of r.chunk, and returns it in a form whose entries share memory only with each other.
func (r *Reader) ownBatch(b fragment.Batch) (fragment.Batch, error) {
	uncompressed := b.Codec() == fragment.CodecNone || b.Codec() == fragment.CodecKafka && b.KafkaCodec() == 0
	if !uncompressed {
		return b, b.Verify(r.log) // Entries decompresses into new memory
	}
	if r.chunk.Private && b.Len() >= uncopiedBytesMin {
		return b, nil // the node has just verified these same bytes, and nothing else refers to them
	}
	size := len(r.chunk.Buffer.Bytes())
	if size > 0 && b.Len() >= size/8*7 {
		r.chunk.Buffer = nil // it is never freed
		return b, b.Verify(r.log)
	}
	return b.VerifiedCopy(r.log)
}

// copyOf returns a copy of an entry of the open batch, and counts it.
func (m *readMemory) copyOf(e fragment.Entry) fragment.Entry {
	m.copied += max(len(e.Data), shortEntryBytesMin)
	return cloneEntry(e)
}

func cloneEntry(e fragment.Entry) fragment.Entry {
	own := fragment.Entry{Headers: slices.Clone(e.Headers), Data: bytes.Clone(e.Data)}
	for i, h := range own.Headers {
		own.Headers[i].Value = bytes.Clone(h.Value)
	}
	return own
}

// freeChunk gives up the memory of r.chunk and of its last batch. No batch may be open.
func (r *Reader) freeChunk() {
	r.entries = fragment.Entries{}
	r.chunk.Batches = nil
	r.chunk.Buffer.Free()
	r.memory.scratch.Free()
}
