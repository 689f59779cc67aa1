package node_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// All entries of a log are trimmed and their objects deleted, and the log moves to one new
// chain after another. A producer that retries still gets its original LSNs.
func TestRetryAfterAllWasCollected(t *testing.T) {
	inScenes(t, func(s *scene) {
		o := s.producer(api.OpenRequest{Name: "importer"})
		s.send(text(o, 1, "a", "b")).at(1)
		s.send(text(o, 3, "c")).at(3)
		require.NoError(s, s.service().Trim(s.Context(), logservice.Trim{Log: s.log, Before: 4}))
		for range 4 {
			_, err := s.p.Client().RunGC(s.Context())
			require.NoError(s, err)
			for _, key := range append(s.mem.Keys(fragment.ChainsPrefix()), s.mem.Keys(fragment.PacksPrefix())...) {
				b, _ := s.mem.Object(key)
				f, err := fragment.Decode(b)
				require.NoError(s, err)
				require.Empty(s, f.Batches, "%s still holds entries", key)
			}
			s.reopen()
			s.send(text(o, 1, "a", "b")).at(1)
			s.send(text(o, 3, "c")).at(3)
		}
		require.Empty(s, s.mem.Keys(fragment.PackPrefix(1)), "the first chain is retired")
		s.send(text(o, 4, "d")).at(4)
	})
}
