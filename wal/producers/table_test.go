package producers

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// batchOf makes a batch of count entries; other bytes for another word.
func batchOf(id fragment.ProducerID, epoch fragment.ProducerEpoch, first uint64, count int, word string, lowest uint64) fragment.Batch {
	var b fragment.BatchBuilder
	for i := range count {
		_ = b.Add(nil, fmt.Append(nil, word, i))
	}
	return b.Finish(fragment.BatchMeta{Producer: id, ProducerEpoch: epoch, FirstSeq: first, LowestSeq: lowest})
}

// TestCheck: what becomes of a batch by its producer alone. Producer 10 is at
// epoch 3, and has stored sequences 1-2, 3 and 4-6 at LSNs 11, 13 and 14, of
// which the first is forgotten; 5 was the highest that was dropped.
func TestCheck(t *testing.T) {
	newTable := func() Table {
		p := New(fragment.LogState{Dropped: 5}, 10)
		store := func(b fragment.Batch, from fragment.LSN) {
			b.Stamp(fragment.Stamp{Log: 1, Attachment: 1, Epoch: 1, From: from, Time: 7})
			p.Remember(b)
		}
		store(batchOf(10, 3, 1, 2, "a", 1), 11)
		store(batchOf(10, 3, 3, 1, "b", 3), 13)
		store(batchOf(10, 3, 4, 3, "c", 3), 14)
		return p
	}
	cases := map[string]struct {
		b    fragment.Batch
		want Verdict
		from fragment.LSN
		err  error
	}{
		"the next":                      {batchOf(10, 3, 7, 1, "d", 3), Next, 0, nil},
		"the next, of a higher epoch":   {batchOf(10, 4, 7, 1, "d", 3), Next, 0, nil},
		"the next, of a lower epoch":    {batchOf(10, 2, 7, 1, "d", 3), Refused, 0, &api.FencedError{What: "producer epoch", Have: 2, Want: 3}},
		"stored":                        {batchOf(10, 3, 3, 1, "b", 3), Stored, 13, nil},
		"stored, three entries":         {batchOf(10, 3, 4, 3, "c", 3), Stored, 14, nil},
		"stored, other bytes":           {batchOf(10, 3, 3, 1, "x", 3), Refused, 0, &api.SequenceError{Have: 3, Last: 6, Conflict: true}},
		"stored, of another epoch":      {batchOf(10, 2, 3, 1, "b", 3), Refused, 0, &api.FencedError{What: "producer epoch", Have: 2, Want: 3}},
		"stored, another count":         {batchOf(10, 3, 4, 2, "c", 3), Refused, 0, &api.SequenceError{Have: 4, Last: 6, Conflict: true}},
		"reaches beyond what is stored": {batchOf(10, 3, 6, 2, "c", 3), Refused, 0, &api.SequenceError{Have: 6, Last: 6, Conflict: true}},
		"a gap":                         {batchOf(10, 3, 8, 1, "d", 3), Refused, 0, &api.SequenceError{Have: 8, Last: 6}},
		"stored, LSN forgotten":         {batchOf(10, 3, 1, 2, "a", 1), Refused, 0, api.ErrStored},
		"a new one":                     {batchOf(11, 1, 1, 1, "n", 1), Next, 0, nil},
		"a new one, not from the start": {batchOf(11, 1, 2, 1, "n", 2), Refused, 0, api.ErrUnknownProducer},
		"a dropped one":                 {batchOf(5, 1, 1, 1, "n", 1), Refused, 0, api.ErrUnknownProducer},
		"one below the highest dropped": {batchOf(4, 9, 1, 1, "n", 1), Refused, 0, api.ErrUnknownProducer},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			p := newTable()
			v, ack, err := p.Check(c.b, c.b.PayloadChecksum())
			require.Equal(t, c.want, v, "%v", err)
			require.Equal(t, c.from, ack.From)
			require.Equal(t, c.err, err)
			if v == Stored {
				require.Equal(t, c.from+fragment.LSN(c.b.Count()), ack.To)
				require.EqualValues(t, 7, ack.Time)
			}
		})
	}
}

// TestExpire: idle anonymous producers make way, and are never taken for new
// again; named ones stay.
func TestExpire(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := New(fragment.LogState{}, 2)
		now := func() fragment.Micros { return fragment.Micros(time.Now().UnixMicro()) }
		p.Put(&fragment.ProducerState{ID: 1, Name: "p", Time: now()})
		p.Put(&fragment.ProducerState{ID: 2, Time: now()})
		time.Sleep(6 * time.Minute)
		p.Put(&fragment.ProducerState{ID: 3, Time: now()})
		require.NoError(t, p.Admit(3))
		require.NoError(t, p.Admit(4))
		require.Len(t, p.byID, 3, "an idle one is remembered")
		time.Sleep(5 * time.Minute)
		require.NoError(t, p.Admit(4))
		require.Equal(t, fragment.ProducerID(2), p.dropped)
		b := batchOf(2, 1, 1, 1, "x", 1)
		_, _, err := p.Check(b, b.PayloadChecksum())
		require.ErrorIs(t, err, api.ErrUnknownProducer)
		require.Len(t, p.byID, 2)
		ids := map[fragment.ProducerID]bool{}
		for a := range fragment.Attachment(3) {
			p.Attached()
			for range 3 {
				id := p.NextID(a + 1)
				require.False(t, ids[id])
				ids[id] = true
			}
		}
	})
}
