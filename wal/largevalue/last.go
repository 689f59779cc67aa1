package largevalue

import "github.com/wpd-io/wpd/fragment"

// Scan calls visit for each of the last n entries that a log stores, oldest first.
type Scan func(n uint64, visit func(fragment.LSN, []fragment.Header)) error

// Last returns the LSN from which on a log has n entries that are not chunks, or as many as are
// left. It returns 0 if none of the last n stored entries is a chunk.
func Last(n uint64, scan Scan) (fragment.LSN, error) {
	hasChunks := false
	err := scan(n, func(_ fragment.LSN, headers []fragment.Header) { hasChunks = hasChunks || IsChunk(headers) })
	if err != nil || !hasChunks {
		return 0, err
	}
	for size := 2 * n; ; {
		w := window{want: n}
		if err := scan(size, w.visit); err != nil {
			return 0, err
		}
		reachedStart := w.stored < size
		switch {
		case uint64(len(w.entries)) == n:
			return w.entries[0], nil
		case reachedStart:
			return w.first, nil
		}
		size = max(2*size, size+w.chunksBefore+n)
	}
}

// window is the result of one scan.
type window struct {
	want         uint64
	stored       uint64
	first        fragment.LSN
	chunksBefore uint64         // so many chunks are known to precede first
	entries      []fragment.LSN // the last that are not chunks, at most want
}

func (w *window) visit(lsn fragment.LSN, headers []fragment.Header) {
	c, isChunk := ChunkOf(headers)
	if w.stored == 0 {
		w.first = lsn
		w.chunksBefore = min(c.Index, uint64(lsn))
	}
	w.stored++
	if isChunk {
		return
	}
	if uint64(len(w.entries)) == w.want {
		w.entries = w.entries[1:]
	}
	w.entries = append(w.entries, lsn)
}
