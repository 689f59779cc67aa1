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

func TestFullTableGrowsNoFurther(t *testing.T) {
	p := New(fragment.LogState{}, 10)
	var id fragment.ProducerID
	add := func() {
		id++
		p.Put(&fragment.ProducerState{ID: id, Name: fmt.Sprintf("%0255d", id), Epoch: 1})
	}
	for p.AdmitBytes() == nil {
		add()
	}
	require.InDelta(t, 1, p.Used(), 0.001)
	var limit *api.LimitError
	require.ErrorAs(t, p.Admit(id+1), &limit)
	require.ErrorAs(t, p.AdmitBatch(batchOf(id+1, 1, 1, 1, "new", 1)), &limit)
	first := batchOf(1, 1, 1, 1, "a", 1)
	require.NoError(t, p.AdmitBatch(first), "a producer that exists may grow")
	p.Remember(first)

	for p.bytes < bytesMax {
		add()
	}
	require.ErrorAs(t, p.AdmitBatch(batchOf(1, 1, 2, 1, "in flight with the first", 1)), &limit)
	require.NoError(t, p.AdmitBatch(batchOf(1, 1, 2, 1, "in the place of the first", 2)))

	for ; id > 0; id-- {
		p.Delete(id)
	}
	require.Zero(t, p.Used())
	require.NoError(t, p.AdmitBytes())
}

func TestIdleProducersKeepTheirStateButNoPlace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const most = 4096
		p := New(fragment.LogState{}, most)
		var limit *api.LimitError
		fill := func() (admitted int) {
			for {
				b := batchOf(p.NextID(1), 1, 1, 1, "a", 1)
				if err := p.AdmitBatch(b); err != nil {
					require.ErrorAs(t, err, &limit)
					return admitted
				}
				p.Remember(b)
				p.byID[b.Producer()].Time = now()
				admitted++
			}
		}
		require.Equal(t, most, fill())
		time.Sleep(9 * time.Second)
		require.Zero(t, fill())
		time.Sleep(2 * time.Second)
		require.Equal(t, most, fill())

		for admitted := most; admitted > 0; admitted = fill() {
			time.Sleep(11 * time.Second)
		}
		require.Contains(t, limit.What, "10 minutes")
		require.Zero(t, p.Dropped())
		require.InDelta(t, 0.5, p.Used(), 0.01)
		require.NoError(t, p.AdmitBytes(), "named producers have the other half")

		time.Sleep(11 * time.Minute)
		require.Equal(t, most, fill())
	})
}

func TestIdleNamed(t *testing.T) {
	p := New(fragment.LogState{Producers: []fragment.ProducerState{{ID: 1, Name: "b", Time: 20}, {ID: 2, Time: 1}, {ID: 3, Name: "a", Time: 10}}}, 10)
	require.Empty(t, p.IdleNamed(10))
	require.Equal(t, []fragment.ProducerID{3}, p.IdleNamed(11))
	require.Equal(t, []fragment.ProducerID{1, 3}, p.IdleNamed(21))
	p.Delete(1)
	p.Delete(3)
	require.Empty(t, p.IdleNamed(30))
	p.Put(&fragment.ProducerState{ID: 4, Name: "a", Time: 25})
	require.Equal(t, []fragment.ProducerID{4}, p.IdleNamed(30))
}
