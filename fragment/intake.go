package fragment

// Intake checks one batch that comes from outside, while its bytes come: a processor is
// faster with what it was just given than with what it must fetch from memory again
// (BenchmarkIntake). It changes nothing of what is checked. The zero value is ready. Not safe
// for concurrent use.
type Intake struct {
	sums Arrival

	// The entries that were looked at, and are whole.
	at      int // where they end, from the start of the batch
	count   int
	largest int // data and headers, in bytes
}

// See takes note of what is there so far: the same bytes as before, and more. Other
// memory than before begins anew. b must not be changed any more.
func (i *Intake) See(b []byte) {
	if !i.sums.saw(b) {
		*i = Intake{}
	}
	i.sums.See(b)
	if len(b) < batchHeaderLen {
		return
	}
	batch := Batch{b}
	if batch.Codec() != CodecNone || batch.Count() > BatchEntriesMax {
		return
	}
	i.at = max(i.at, batch.headerLen())
	entries := Entries{raw: b[min(i.at, len(b)):], left: batch.Count() - i.count, coming: true}
	for {
		before := len(entries.raw)
		data, headers, _, ok := entries.take()
		if !ok {
			return // the next one has yet to come, or is damaged: Open tells
		}
		i.at += before - len(entries.raw)
		i.count++
		i.largest = max(i.largest, len(data)+len(headers))
	}
}

// Open checks a batch that comes from outside, once, against the limits of its log: framing, payload checksum, counts,
// codec, and every entry. The stamped fields must still be zero. b need not be the bytes that were seen as they came.
// On success the batch shares them. Errors: *CorruptError, *VersionError, *LimitError.
func (i *Intake) Open(b []byte, limits Limits) (Batch, error) {
	if most := limits.BatchBytesMax(); len(b) > most {
		return Batch{}, &LimitError{What: "batch bytes", Limit: uint64(most), Value: uint64(len(b))}
	}
	if !i.sums.saw(b) {
		i = &Intake{}
	}
	batch, rest, err := SplitBatch(b)
	switch {
	case err != nil:
		return Batch{}, believeBatch(err, b)
	case batch.Encrypted():
		return Batch{}, corrupt(batchHeaderLen, "batch: it is marked as encrypted, which only a node does")
	case batch.Codec() == CodecKafka:
		return Batch{}, corrupt(offBatchCodec, "batch: it holds Kafka records, which only a node stores")
	case batch.Sparse():
		return Batch{}, corrupt(offBatchVersion, "batch: it is sparse, and only a node makes such batches")
	case len(rest) != 0:
		return Batch{}, corrupt(batch.Len(), "batch: %d bytes follow it", len(rest))
	case batch.RawLen() > limits.BatchBytesMax():
		return Batch{}, &LimitError{What: "batch bytes, decompressed", Limit: uint64(limits.BatchBytesMax()), Value: uint64(batch.RawLen())}
	}
	if err := batch.checkPayload(i.sums.payloadSum(batch, 0)); err != nil {
		return Batch{}, err
	}
	for i, x := range b[offBatchStampSum:offBatchCount] {
		if x != 0 {
			return Batch{}, corrupt(offBatchStampSum+i, "batch: a field that the node stamps is not zero")
		}
	}
	if err := batch.checkProducer(); err != nil {
		return Batch{}, err
	}
	return batch, i.checkEntries(batch, limits.entryBytesMax())
}

// checkProducer checks the numbers that the producer of a batch gave it.
func (b Batch) checkProducer() error {
	first := b.FirstSeq()
	switch {
	case b.Producer() == 0 || b.ProducerEpoch() == 0:
		return corrupt(offBatchProducer, "batch: no producer, or no producer epoch")
	case first == 0 || b.LastSeq() < first:
		return corrupt(offBatchFirstSeq, "batch: sequences start at 1; first is %d, with %d entries", first, b.Count())
	case b.LowestSeq() > first:
		return corrupt(offBatchLowestSeq, "batch: lowest sequence %d still waited for is above its own first, %d", b.LowestSeq(), first)
	}
	return nil
}

// checkEntries looks at the entries that See has not looked at, or at all if one of those
// was too large: the first that is wrong is what the error names.
func (i *Intake) checkEntries(b Batch, most int) error {
	entries, err := b.Entries()
	if err != nil {
		return err
	}
	if i.count > 0 && i.largest <= most {
		entries.raw, entries.left = b.b[i.at:], entries.left-i.count
	}
	for {
		data, headers, _, ok := entries.take()
		if !ok {
			return entries.Err()
		}
		if n := len(data) + len(headers); n > most {
			return &LimitError{What: "entry bytes", Limit: uint64(most), Value: uint64(n)}
		}
	}
}
