package fragment

import (
	"cmp"
	"math"
	"slices"
)

// Transactions in a log; docs/internals/format/batches.md, "Transactions". A log knows a transaction by the LSN of its first entry.

const (
	// TxnsOpenMax bounds the open transactions of one log.
	TxnsOpenMax = 1024
	// txnsAbortedMax is how many aborted transactions a TxnState remembers.
	txnsAbortedMax = 64

	// The optional feature bits of a batch without a producer.
	optionalTxn       = 0x10
	optionalMarker    = 0x20
	optionalCommitted = 0x40

	offBatchTxn = offBatchFirstSeq
	txnStateMin = 5
	openTxnMin  = 5
)

// Txn returns the LSN at which the batch's transaction began, or 0 if it belongs to none.
func (b Batch) Txn() LSN {
	if b.b[offBatchOptional]&optionalTxn == 0 || b.Producer() != 0 {
		return 0
	}
	return LSN(le.Uint64(b.b[offBatchTxn:]))
}

// Marker reports whether the batch ends its transaction. It then has one entry.
func (b Batch) Marker() bool { return b.b[offBatchOptional]&optionalMarker != 0 && b.Txn() != 0 }

// Commits reports whether a marker commits its transaction.
func (b Batch) Commits() bool { return b.b[offBatchOptional]&optionalCommitted != 0 }

// SetTxn makes a batch a part of a transaction. The batch must have no producer and no stamp, and the
// caller must be the only user of the bytes.
func (b Batch) SetTxn(first LSN) {
	if b.Txn() != first {
		b.b[offBatchOptional] |= optionalTxn
		le.PutUint64(b.b[offBatchTxn:], uint64(first))
		le.PutUint32(b.b[offBatchPayloadSum:], payloadSum(b.b, b.headerLen()))
	}
}

// NewMarker returns the batch that ends a transaction. Its entry has a few bytes of data.
func NewMarker(first LSN, commit bool, g Generation, data ...byte) Batch {
	var builder BatchBuilder
	_ = builder.Add(nil, data) // it is within all limits
	b := builder.Finish(BatchMeta{Generation: g})
	b.b[offBatchOptional] = optionalMarker
	if commit {
		b.b[offBatchOptional] |= optionalCommitted
	}
	b.SetTxn(first)
	return b
}

// TxnState is the transactions of a log. It is never changed, and its methods accept nil.
type TxnState struct {
	// Version is the LSN after the entry that last began or ended a transaction.
	Version LSN
	Open    []OpenTxn // by First
	// Aborted has the aborted transactions that began at Floor or later, in ascending order.
	Aborted []LSN
	Floor   LSN
}

// OpenTxn is a transaction without a marker.
type OpenTxn struct {
	First    LSN
	Producer int64
	Epoch    int16
	Serial   uint64 // grows with each transaction of the producer
	Time     Micros // when it began here
}

// Merge returns the later of two states.
func (s *TxnState) Merge(t *TxnState) *TxnState {
	if s == nil || t != nil && t.Version > s.Version {
		return t
	}
	return s
}

// AllOpen returns Open.
func (s *TxnState) AllOpen() []OpenTxn {
	if s == nil {
		return nil
	}
	return s.Open
}

// Find returns the open transaction of a producer, which has at most one.
func (s *TxnState) Find(producer int64) (OpenTxn, bool) {
	for _, o := range s.AllOpen() {
		if o.Producer == producer {
			return o, true
		}
	}
	return OpenTxn{}, false
}

// IsOpen reports whether an open transaction began at an LSN.
func (s *TxnState) IsOpen(first LSN) bool {
	_, found := slices.BinarySearchFunc(s.AllOpen(), first, func(o OpenTxn, first LSN) int { return cmp.Compare(o.First, first) })
	return found
}

// Stable returns the first LSN of the oldest open transaction, or tail if that is lower.
func (s *TxnState) Stable(tail LSN) LSN {
	if open := s.AllOpen(); len(open) > 0 {
		return min(tail, open[0].First)
	}
	return tail
}

// Begin returns the state with a transaction that begins at the log's tail.
func (s *TxnState) Begin(o OpenTxn) *TxnState {
	next := *cmp.Or(s, &TxnState{})
	next.Version, next.Open = o.First+1, append(slices.Clip(next.Open), o)
	return &next
}

// End returns the state after the marker of an open transaction.
func (s *TxnState) End(first, marker LSN, commit bool) *TxnState {
	next := *cmp.Or(s, &TxnState{})
	next.Version = marker + 1
	next.Open = slices.DeleteFunc(slices.Clone(next.Open), func(o OpenTxn) bool { return o.First == first })
	if len(next.Open) == 0 {
		next.Open = nil
	}
	if !commit && first >= next.Floor {
		i, _ := slices.BinarySearch(next.Aborted, first)
		next.Aborted = slices.Insert(slices.Clone(next.Aborted), i, first)
		if len(next.Aborted) > txnsAbortedMax { // forget the oldest
			next.Floor = next.Aborted[0] + 1
			next.Aborted = next.Aborted[1:]
		}
	}
	return &next
}

// EncodedMax is the most bytes that the state takes in a directory.
func (s *TxnState) EncodedMax() int {
	if s == nil {
		return 0
	}
	return 32 + 43*len(s.Open) + 10*len(s.Aborted)
}

func hasTxns(s LogState) bool { return s.Txns != nil }

func (d *Directory) hasTxns() bool {
	return slices.ContainsFunc(d.States, hasTxns) || slices.ContainsFunc(d.indexStates(), hasTxns)
}

func (d *Directory) appendTxns(dst []byte) []byte {
	return appendSparse(appendSparse(dst, d.States, hasTxns, appendTxnState), d.indexStates(), hasTxns, appendTxnState)
}

func appendTxnState(dst []byte, of LogState) []byte {
	s, prev := of.Txns, LSN(0)
	dst = appendUvarint(appendUvarint(dst, uint64(s.Version)), uint64(len(s.Open)))
	for _, o := range s.Open {
		for _, n := range []uint64{uint64(o.First - prev), uint64(o.Producer), uint64(o.Epoch), o.Serial} {
			dst = appendUvarint(dst, n)
		}
		dst, prev = appendMicros(dst, o.Time), o.First
	}
	dst, prev = appendUvarint(appendUvarint(dst, uint64(s.Floor)), uint64(len(s.Aborted))), 0
	for _, first := range s.Aborted {
		dst, prev = appendUvarint(dst, uint64(first-prev)), first
	}
	return dst
}

func (d *Directory) decodeTxns(c *cursor) {
	decodeSparse(c, d.States, txnStateMin, c.txns)
	decodeSparse(c, d.indexStates(), txnStateMin, c.txns)
	if !d.hasTxns() {
		c.fail("an empty section")
	}
}

func (c *cursor) txns(of *LogState) {
	s, prev := &TxnState{Version: LSN(c.uvarint())}, LSN(0)
	next := func() LSN {
		first := prev + LSN(c.uvarint())
		if first <= prev || first >= s.Version {
			c.fail("transactions: those of log %d are out of order", of.Log)
		}
		prev = first
		return first
	}
	count := func(itemMin, most int) int {
		n := c.count(itemMin)
		if n > most {
			c.fail("transactions: a list of log %d has %d, at most %d", of.Log, n, most)
			return 0
		}
		return n
	}
	for range count(openTxnMin, TxnsOpenMax) {
		s.Open = append(s.Open, OpenTxn{next(), int64(c.bounded(math.MaxInt64)), int16(c.bounded(math.MaxInt16)), c.uvarint(), c.micros()})
	}
	s.Floor, prev = LSN(c.uvarint()), 0
	for range count(1, txnsAbortedMax) {
		s.Aborted = append(s.Aborted, next())
	}
	of.Txns = s
}
