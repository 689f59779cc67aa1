package importing

import "github.com/wpd-io/wpd/fragment"

// cut returns stamped batches that cover the LSNs [from, to) of b. The parts of a dense batch are dense where the
// limits allow, because clients from before sparse batches can read those.
func cut(b fragment.Batch, from, to fragment.LSN) ([]fragment.Batch, error) {
	entries, err := b.Entries()
	if err != nil {
		return nil, err
	}
	c := cutter{meta: fragment.BatchMeta{Codec: b.Codec(), KafkaCodec: b.KafkaCodec()}, time: b.Time(), next: from}
	if b.Codec() == fragment.CodecKafka { // as entries, the records repeat the names of two headers
		c.meta.Codec = fragment.CodecZstd
	}
	c.dense.Limits.EntryBytesMax = fragment.EntryBytesMax
	var sparse fragment.SparseBuilder
	sparse.Reset(from)
	for {
		e, ok := entries.Next()
		if !ok || entries.LSN() >= to {
			break
		}
		switch {
		case entries.LSN() < from:
		case b.Sparse():
			sparse.Add(entries.LSN(), entries.Time(), e)
		default:
			c.add(e)
		}
	}
	if err := entries.Err(); err != nil {
		return nil, err
	}
	if b.Sparse() {
		return []fragment.Batch{sparse.Finish(0, to, c.meta)}, nil
	}
	c.finish()
	return c.parts, nil
}

// cutter makes batches of consecutive entries that have one time.
type cutter struct {
	meta  fragment.BatchMeta
	time  fragment.Micros
	next  fragment.LSN // of the first entry in dense
	dense fragment.BatchBuilder
	parts []fragment.Batch
}

func (c *cutter) add(e fragment.Entry) {
	if !c.dense.Fits(e.Headers, e.Data) {
		c.finish()
	}
	if c.dense.Add(e.Headers, e.Data) == nil {
		return
	}
	// Only a sparse batch holds a Kafka record that exceeds the limits of an entry.
	c.finish()
	var single fragment.SparseBuilder
	single.Reset(c.next)
	single.Add(c.next, c.time, e)
	c.next++
	c.parts = append(c.parts, single.Finish(0, c.next, c.meta))
}

func (c *cutter) finish() {
	if c.dense.Count() == 0 {
		return
	}
	b := c.dense.Finish(c.meta)
	b.Stamp(fragment.Stamp{From: c.next, Time: c.time})
	c.next = b.To()
	c.parts = append(c.parts, b)
}
