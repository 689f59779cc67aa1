package records

import "github.com/wpd-io/wpd/fragment"

// MarkerLen is the number of bytes that AppendMarker adds.
const MarkerLen = headerLen + 17

// AppendMarker adds a control batch at an LSN. Consumers do not show it, and go on behind it. It has no
// producer, because no consumer gets aborted records that it would have to match.
func AppendMarker(dst []byte, lsn fragment.LSN, t fragment.Micros, commit bool) []byte {
	r := record{key: make([]byte, 4), value: make([]byte, 6), time: int64(t / 1000), timed: true}
	if commit {
		r.key[3] = 1
	}
	w := batchWriter{dst: dst, attributes: transactionalBit | controlBit}
	w.add(lsn, &r, MarkerLen)
	w.finish()
	return w.dst
}
