package records

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

func TestSparseBatchKeepsOffsetsAndTimestamps(t *testing.T) {
	for seed := range uint64(40) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		step := func() int64 { return []int64{0, 0, 0, 0, 0, 1, 7, math.MaxInt32, 1 << 33}[rnd.IntN(9)] }
		var b fragment.SparseBuilder
		b.Reset(1)
		var want []recordtest.Record
		offset, appended, timed := int64(-1), int64(appendedAt), make(map[int64]bool)
		for i := range 60 {
			offset, appended = offset+1+step(), appended+step()
			r := recordtest.Record{Offset: offset, Time: appended, Key: fmt.Append(nil, i), Value: bytes.Repeat([]byte("v"), rnd.IntN(300))}
			e := fragment.Entry{Data: r.Value, Headers: []fragment.Header{{Key: keyHeader, Value: r.Key}}}
			if timed[offset] = i/10%2 == 0; timed[offset] {
				r.Time -= step()
				e.Headers = append(e.Headers, fragment.Header{Key: timeHeader, Value: fmt.Append(nil, r.Time)})
			}
			if rnd.IntN(5) == 0 {
				r.Value, e.Data, e.Headers = nil, nil, append(e.Headers, fragment.TombstoneHeader())
			}
			b.Add(fragment.LSN(offset+1), fragment.Micros(appended*1000), e)
			want = append(want, r)
		}
		g := Range{Batch: b.Finish(1, fragment.LSN(offset+2), fragment.BatchMeta{}), From: 1, To: fragment.LSN(offset + 2)}
		codec, room := Codec(seed%5), []int{0, 700, 3000, math.MaxInt}[seed%4]
		var got []recordtest.Record
		for g.From < g.To {
			data, next, err := g.Append(nil, codec, room)
			require.NoError(t, err)
			require.LessOrEqual(t, len(data), min(g.SizeHint(codec), max(room, 400)))
			for len(data) > 0 {
				size := offLeaderEpoch + be.Uint32(data[offLength:])
				records, attributes, err := recordtest.Decode(data[:size])
				require.NoError(t, err)
				for _, r := range records {
					require.Equal(t, timed[r.Offset], attributes[0]&appendTimeBit == 0, "seed %d, offset %d", seed, r.Offset)
				}
				got, data = append(got, records...), data[size:]
			}
			require.EqualValues(t, got[len(got)-1].Offset+2, next)
			g.From = next
		}
		require.Equal(t, want, got, "seed %d", seed)
	}
}
