package fragment

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPartHasLittleBesideItsBatch(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var b Builder
	s := Stamp{Log: 3, Attachment: 2, Epoch: 5, From: 1}
	for range 300 {
		size := []int{10, 1000, 5000, 50_000}[random.IntN(4)]
		batch := makeBatch(t, BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: 1}, item{data: make([]byte, size)}, item{})
		s.Time++
		batch.Stamp(s)
		b.Add(s.Log, batch, 0)
		s.From = batch.To()
	}
	f := freeze(&b, Head{Kind: KindFragment, N: 1, Epoch: 5}, &Directory{})
	slice, all := f.Directory.Slices[0], object(f.Object)
	row := slice.Row(ObjectID{N: 1})
	require.Equal(t, row, row.Part(slice.Points, row.First, row.End()))
	require.Equal(t, row, row.Part(nil, 7, 8))

	for lsn := row.First; lsn < row.End(); lsn++ {
		part := row.Part(slice.Points, lsn, lsn+1)
		batches, err := ReadPart(3, 2, 5, part, all[part.Offset:][:part.Length])
		require.NoError(t, err)
		own := batches[slices.IndexFunc(batches, func(b Batch) bool { return b.From() <= lsn && lsn < b.To() })]
		require.Less(t, int(part.Length)-own.Len(), pointEvery)
	}

	part := row.Part(slice.Points, 100, 200)
	data := all[part.Offset:][:part.Length]
	for what, change := range map[string]func(*Row){
		"another LSN":   func(r *Row) { r.First++ },
		"another end":   func(r *Row) { r.Count++ },
		"later times":   func(r *Row) { r.TimeMin = r.TimeMax },
		"earlier times": func(r *Row) { r.TimeMax = r.TimeMin },
	} {
		other := part
		change(&other)
		_, err := ReadPart(3, 2, 5, other, data)
		require.ErrorIs(t, err, ErrCorrupt, what)
	}
}
