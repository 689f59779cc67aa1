package producers

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// Closed producers make room, are bounded themselves, and are not reused near their expiry.
func TestClosedProducers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := New(fragment.LogState{}, 2)
		open := func() fragment.ProducerID {
			id := p.NextID(1)
			require.NoError(t, p.Admit(id))
			p.Put(&fragment.ProducerState{ID: id, Epoch: 1, Time: now()})
			return id
		}
		for range 4 {
			p.Close(open(), 1, 1, 1)
		}
		require.Error(t, p.Admit(p.NextID(1)), "two are closed, and two more count")
		require.Nil(t, p.Reuse())

		time.Sleep(11 * time.Minute)
		id := open()
		p.Close(id, 1, 1, 1)
		require.Equal(t, 1, p.Len())
		require.Equal(t, id, p.Reuse().ID)
		require.Nil(t, p.Reuse())
		p.Close(id, 2, 1, 1)
		time.Sleep(6 * time.Minute)
		require.Nil(t, p.Reuse())

		p.Close(open(), 1, 1, 1)
		p.Attached()
		require.Nil(t, p.Reuse())
	})
}
