package reading

// An embedded client copies each batch that it shares with the cache, because its program may change the entries. But
// a replay that has read more than the cache holds only evicts its own slices, which no later replay would find there.
// So while such a reader is the only one of its log, its large slices bypass the cache and need no copy.

// isPrivate reports whether a request is read for its one reader alone. The caller holds sweep.mu.
func (sw *sweep) isPrivate(r request) bool {
	w := r.wants[0]
	p := w.p
	alone := len(r.wants) == 1 && w.object != nil && w.object.live == 1
	longScan := p.read+w.backlog() >= sw.cacheBytes
	if !p.memory.TakesPrivate() || !alone || !longScan || w.length < largeSliceBytes {
		return false
	}
	for other := range sw.readers {
		if other != p && other.l == p.l {
			return false
		}
	}
	return true
}
