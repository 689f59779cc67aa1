package reading

import "github.com/wpd-io/wpd/fragment"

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
const provenShare = 8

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

// bytesBefore estimates how much of a slice lies before an LSN.
func bytesBefore(row fragment.Row, lsn fragment.LSN) int64 {
	if lsn <= row.First {
		return 0
	}
	return int64(float64(row.Length) * float64(lsn-row.First) / float64(row.Count))
}

// leftover is a large slice that a reader has put into the cache before it began to bypass that.
type leftover struct {
	epoch fragment.Epoch
	row   fragment.Row
}

// noteLeftover is called when the reader takes w. The caller holds sweep.mu.
func (p *prefetcher) noteLeftover(w *want) {
	isLocal := p.sweep.link == nil
	wasCached := w.load != nil && !w.load.exclusive && w.length >= largeSliceBytes
	if isLocal && wasCached && p.memory.TakesPrivate() && !p.shares && p.read < p.sweep.cacheBytes {
		p.leftovers = append(p.leftovers, leftover{epoch: w.epoch(), row: w.stored()})
	}
}

// dropLeftovers takes the first slices of a long scan out of the cache again. Go's heap grows to twice what is in use, so
// they would be most of the scan's memory, and a store on this machine reads them again cheaply. The caller holds sweep.mu.
func (p *prefetcher) dropLeftovers() {
	if !p.bypasses {
		return
	}
	for _, x := range p.leftovers {
		p.s.cfg.Cache.Drop(x.epoch, x.row)
	}
	p.leftovers = nil
}
