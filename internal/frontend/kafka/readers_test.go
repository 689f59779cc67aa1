package kafka

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// The cache holds plain text, which must not outlive an erasure even if no request follows.
func TestConvertedBatchesExpire(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := convertedCache{room: 1 << 20, byKey: make(map[convertedKey][]byte)}
		for log := range fragment.LogID(2) { // the second round finds the cache empty again
			first, later := convertedKey{log, 1, 2}, convertedKey{log, 2, 3}
			c.put(first, []byte("first"))
			time.Sleep(convertedLife / 2)
			c.put(later, []byte("later"))
			require.Equal(t, "first", string(c.get(first)))
			time.Sleep(convertedLife/2 + time.Millisecond)
			require.Nil(t, c.get(first))
			time.Sleep(convertedLife / 2)
			require.Nil(t, c.get(later))
		}
		require.Equal(t, 1<<20, c.room)
	})
}
