package reading

// An embedded client copies each batch that it shares with the cache, because its program may change the entries. But
// a replay that is longer than the cache only evicts its own slices, which no later replay would find there.
// So while such a reader is the only one of its log, its slices bypass the cache and need no copy.

// isPrivate reports whether a request is read for its one reader alone. The caller holds sweep.mu.
func (sw *sweep) isPrivate(r request) bool {
	w := r.wants[0]
	p := w.p
	alone := len(r.wants) == 1 && w.object != nil && w.object.live == 1
	if !p.memory.TakesPrivate() || !alone || !sw.isLongScan(w) {
		return false
	}
	for other := range sw.readers {
		if other != p && other.l == p.l {
			return false
		}
	}
	return true
}

// provenShare is the part of the cache that a reader fills before the entries ahead of it count. Many readers ask for all
// of a log and stop early, and the next one wants what they have prefetched.
const provenShare = 6

// isLongScan reports whether w's reader is likely to read more than the cache holds. The caller holds sweep.mu.
func (sw *sweep) isLongScan(w *want) bool {
	p := w.p
	bytes := float64(p.read + w.backlog())
	if p.read >= sw.cacheBytes/provenShare && p.end > w.row.First {
		bytesPerEntry := float64(w.length) / float64(w.row.Count)
		bytes += bytesPerEntry * float64(p.end-w.row.First)
	}
	return bytes >= float64(sw.cacheBytes)
}
