package fragment

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// sparseOf returns a sparse batch for LSNs [10, 10+span), with an entry for each time at every second LSN.
func sparseOf(span LSN, codec Codec, times ...Micros) Batch {
	var s SparseBuilder
	s.Reset(10)
	for i, t := range times {
		s.Add(11+2*LSN(i), t, Entry{Data: []byte("kept")})
	}
	return s.Finish(9, 10+span, BatchMeta{Codec: codec})
}

func forImport(t testing.TB, b Batch) Batch {
	imported, err := b.ForImport(1, 77)
	require.NoError(t, err)
	return imported
}

// goldenImports has the first slice of an importing log, and the attach record of a promoted one.
func goldenImports(t testing.TB) Frozen {
	dense := makeBatch(t, BatchMeta{Producer: 5, ProducerEpoch: 4, FirstSeq: 9, Generation: 3}, item{data: []byte("dense")})
	dense.Stamp(Stamp{From: 1, Time: 3000})
	gap := sparseOf(1<<40, CodecNone)
	gap.Stamp(Stamp{From: 1, Time: 3000})
	var b Builder
	next := LSN(10)
	for _, source := range []Batch{sparseOf(6, CodecNone, 1000, 2000), dense, gap} {
		batch := forImport(t, source)
		batch.Stamp(Stamp{Log: 1, Attachment: 11, Epoch: 0x2a, From: next, Time: source.Time()})
		b.Add(1, batch, 0)
		next = batch.To()
	}
	d := &Directory{Attached: []Attached{
		{Log: 1, Attachment: 11, Name: "restored", First: 10, Trim: 10, Import: &Import{Source: "a backup", First: 10}},
		{Log: 2, Attachment: 12, Name: "promoted", First: 90, Trim: 1, Import: &Import{Source: "a mirror", First: 1, Promoted: true}},
		{Log: 3, Attachment: 13, Name: "cleaned", First: 1, Trim: 1, Import: &Import{
			Source: "a table", First: 1, Cleaned: CleanedPart{To: 300, Dropped: 200, Entries: 7, Appended: 4000, Time: 5000},
		}},
	}}
	b.Layout(d)
	return b.Freeze(goldenHead(KindFragment, 6), d)
}

func TestImportedBatchLosesProducerAndTransaction(t *testing.T) {
	member := makeBatch(t, BatchMeta{Generation: 3, Codec: CodecS2}, item{data: bytes.Repeat([]byte("x"), 500)})
	member.SetTxn(4)
	member.Stamp(Stamp{Log: 9, Attachment: 2, Epoch: 3, From: 10, Time: 1000})
	b, err := new(Intake).OpenImport(forImport(t, member).Bytes(), 1)
	require.NoError(t, err)
	require.Equal(t, []any{LSN(0), Generation(0), uint64(77), LSN(10), Micros(1000)}, []any{b.Txn(), b.Generation(), b.Importer(), b.From(), b.Time()})
	require.Equal(t, member.Bytes()[batchHeaderLen:], b.Bytes()[batchHeaderLen:], "it is not compressed again")
	require.Zero(t, member.Importer())

	_, err = new(Intake).Open(b.Bytes(), Limits{})
	require.ErrorIs(t, err, ErrCorrupt)
	_, err = NewMarker(4, true, 0).ForImport(1, 77)
	require.ErrorIs(t, err, ErrCorrupt)
	member.b[member.Len()-1] ^= 1
	_, err = member.ForImport(1, 77)
	require.ErrorIs(t, err, ErrCorrupt, "new checksums must not cover damage")
}

func TestOpenImportRefuses(t *testing.T) {
	for want, spoil := range map[string]func(b []byte){
		"no producer, generation or transaction": func(b []byte) { b[offBatchOptional] |= optionalTxn },
		"its header says":                        func(b []byte) { b[offBatchTimeSpan]++ },
		"lies outside of LSNs":                   func(b []byte) { b[offBatchSpan] = 2 },
	} {
		b := forImport(t, sparseOf(6, CodecNone, 1000, 2000))
		spoil(b.b)
		b.setChecksums(1)
		_, err := new(Intake).OpenImport(b.Bytes(), 1)
		require.ErrorContains(t, err, want)
	}
	good := forImport(t, sparseOf(6, CodecNone, 1000, 2000)).Bytes()
	_, err := new(Intake).OpenImport(good, 2)
	require.ErrorContains(t, err, "stamp checksum")
	flip(good, 0, len(good), 1, func(bit int) {
		_, err := new(Intake).OpenImport(good, 1)
		require.Error(t, err, "bit %d", bit)
	})
	_, err = sparseOf(6, CodecNone, 2000, 1000).ForImport(1, 77)
	require.ErrorContains(t, err, "earlier than the one before")
}

// A block of a base may have more entries for each byte than a slice can count.
func TestImportOfAnOvercompressedBatch(t *testing.T) {
	times := make([]Micros, 50_000)
	for i := range times {
		times[i] = 1000
	}
	source := sparseOf(1<<20, CodecZstd, times...)
	require.Greater(t, source.Count(), kafkaRecordsPerByte*source.Len())
	b, err := new(Intake).OpenImport(forImport(t, source).Bytes(), 1)
	require.NoError(t, err)
	require.Equal(t, []any{source.Count(), source.To()}, []any{b.Count(), b.To()})
}
