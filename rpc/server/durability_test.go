package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

// A client that does not know durability must not reset it, and an unknown value is refused.
func TestConfigureKeepsAbsentDurability(t *testing.T) {
	w := newWorld(t, wal.Config{})
	info, err := w.engine.logs.Create(t.Context(), "a", api.LogConfig{Durability: api.DurabilityJournal})
	require.NoError(t, err)
	configure := func(version uint64, d *logv1.Durability) (api.Durability, error) {
		c := rpc.ConfigTo(api.LogConfig{Zone: "z"})
		c.Durability = d
		a, err := w.client.ConfigureLog(t.Context(), &logv1.ConfigureLogRequest{LogId: uint64(info.ID), ConfigVersion: version, Config: c})
		return rpc.ConfigFrom(a.GetLog().GetConfig()).Durability, rpc.FromStatus(err, true)
	}
	got, err := configure(1, nil)
	require.NoError(t, err)
	require.Equal(t, api.DurabilityJournal, got)
	for _, unknown := range []logv1.Durability{2, 256, -1} {
		_, err = configure(2, &unknown)
		require.ErrorIs(t, err, api.ErrInvalid)
	}
	got, err = configure(2, logv1.Durability_DURABILITY_UNSPECIFIED.Enum())
	require.NoError(t, err)
	require.Equal(t, api.DurabilityBucket, got)
}
