package fragment

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// arrive shows b to a, in pieces of random sizes.
func arrive(r *rand.Rand, a interface{ See([]byte) }, b []byte) {
	for n := 0; n < len(b); {
		n = min(len(b), n+1+r.IntN(1+r.IntN(len(b))))
		a.See(b[:n])
	}
}

// TestArrival: an object that was seen as it came says what it says otherwise,
// however it came, whole and with any bit flipped.
func TestArrival(t *testing.T) {
	r := newRand(t)
	for name, b := range samples(t) {
		want, err := Decode(b)
		require.NoError(t, err)
		batches := 0
		for _, of := range want.Batches {
			batches += len(of)
		}
		for range 20 {
			a := NewArrival()
			arrive(r, a, b)
			require.Len(t, a.sums, batches, name)
			got, err := a.Decode(b)
			require.NoError(t, err, name)
			require.Equal(t, want, got, name)
			require.Empty(t, a.sums, "%s: it has not used what was summed up", name)
		}
		flip(b, 0, len(b), 7, func(bit int) {
			a := NewArrival()
			arrive(r, a, b)
			_, got := a.Decode(b)
			_, want := Decode(b)
			require.Equal(t, want, got, "%s: bit %d", name, bit)
		})
	}
}

// TestArrivalAgain: a store that is asked again answers into other memory, and what was
// seen before does not count.
func TestArrivalAgain(t *testing.T) {
	r := newRand(t)
	var all Builder
	batch := makeBatch(t, BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: 1}, randomItems(r, 10, 100)...)
	batch.Stamp(Stamp{Log: 1, Attachment: 2, Epoch: 5, From: 1, Time: 1})
	all.Add(1, batch, 0)
	whole := object(freeze(&all, Head{Kind: KindFragment, N: 1, Epoch: 5}, &Directory{}).Object)
	damaged := slices.Clone(whole)
	damaged[headLen+batchHeaderLen+5] ^= 1
	for name, c := range map[string]struct{ seen, decoded []byte }{
		"first damaged, then whole":         {damaged, whole},
		"first whole, then damaged":         {whole, damaged},
		"less than before in the same":      {whole, slices.Clone(whole)},
		"nothing was seen of it but before": {damaged, nil},
	} {
		t.Run(name, func(t *testing.T) {
			a := NewArrival()
			arrive(r, a, c.seen)
			if c.decoded == nil {
				_, err := a.Decode(whole)
				require.NoError(t, err, "it went by the sums of other bytes")
				return
			}
			a.See(c.decoded[:headLen+1])
			arrive(r, a, c.decoded)
			_, got := a.Decode(c.decoded)
			_, want := Decode(c.decoded)
			require.Equal(t, want, got)
		})
	}
}

// TestArrivalOfSlice is TestArrival for a slice that is read by its range.
func TestArrivalOfSlice(t *testing.T) {
	r := newRand(t)
	var all Builder
	from := LSN(1)
	for range 5 {
		batch := makeBatch(t, BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: uint64(from)}, randomItems(r, 10, 100)...)
		batch.Stamp(Stamp{Log: 1, Attachment: 2, Epoch: 5, From: from, Time: 1})
		all.Add(1, batch, 0)
		from = batch.To()
	}
	f := freeze(&all, Head{Kind: KindFragment, N: 1, Epoch: 5}, &Directory{})
	s := f.Directory.Slices[0]
	b := object(f.Object)[s.Offset : s.Offset+s.Length]
	row := Row{N: 1, Offset: s.Offset, Length: s.Length, First: s.First, Count: uint64(s.Count), TimeMin: s.TimeMin, TimeMax: s.TimeMax}
	read := func() (got, want error) {
		a := &Arrival{}
		arrive(r, a, b)
		batches, got := a.ReadRow(1, 2, 5, row, b)
		if got == nil {
			require.Len(t, batches, 5)
			require.Empty(t, a.sums)
		}
		_, want = ReadRow(1, 2, 5, row, b)
		return got, want
	}
	sameWhenDamaged(t, b, 13, read)
}

// sameWhenDamaged holds what is said of b as it was seen to come against what is said of
// it otherwise: whole, and with one bit in step flipped.
func sameWhenDamaged(t *testing.T, b []byte, step int, read func() (got, want error)) {
	t.Helper()
	got, want := read()
	require.NoError(t, got)
	require.NoError(t, want)
	flip(b, 0, len(b), step, func(bit int) {
		got, want := read()
		require.Error(t, got)
		require.Equal(t, want, got, "bit %d", bit)
	})
}

// BenchmarkArrival decodes fragments of 8 MiB that come out of memory that no cache
// holds, and says what the checks add to copying them.
func BenchmarkArrival(b *testing.B) {
	r := rand.New(rand.NewPCG(1, 1))
	var all Builder
	from := LSN(1)
	for range 8 {
		batch := makeBatch(b, BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: uint64(from)}, randomItems(r, 15, 65<<10)...)
		batch.Stamp(Stamp{Log: 1, Attachment: 2, Epoch: 5, From: from, Time: 1})
		all.Add(1, batch, 0)
		from = batch.To()
	}
	object := object(freeze(&all, Head{Kind: KindFragment, N: 1, Epoch: 5}, &Directory{}).Object)
	const step = 256 << 10
	for name, see := range map[string]bool{"seen": true, "unseen": false} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(object)))
			into := make([][]byte, 8) // more than a processor keeps
			for i := range into {
				into[i] = make([]byte, len(object))
			}
			for i := 0; b.Loop(); i++ {
				data, a := into[i%len(into)], NewArrival()
				for n := 0; n < len(data); {
					n += copy(data[n:min(n+step, len(data))], object[n:])
					if see {
						a.See(data[:n])
					}
				}
				if _, err := a.Decode(data); err != nil {
					b.Fatal(err)
				}
			}
			reportRatio(b, object)
		})
	}
}
