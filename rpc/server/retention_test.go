package server_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

// A client that does not know the retention limits sends a configuration without them.
func TestConfigureKeepsAbsentRetentionLimits(t *testing.T) {
	w := newWorld(t, wal.Config{})
	info, err := w.engine.logs.Create(t.Context(), "a", api.LogConfig{RetentionAge: time.Hour, RetentionBytes: 500})
	require.NoError(t, err)
	configure := func(version uint64, c *logv1.LogConfig) (api.LogConfig, error) {
		a, err := w.client.ConfigureLog(t.Context(), &logv1.ConfigureLogRequest{LogId: uint64(info.ID), ConfigVersion: version, Config: c})
		return rpc.ConfigFrom(a.GetLog().GetConfig()), rpc.FromStatus(err, true)
	}
	for i, step := range []struct {
		sent  *logv1.LogConfig
		age   time.Duration
		bytes uint64
	}{
		{&logv1.LogConfig{Zone: "z"}, time.Hour, 500},
		{nil, time.Hour, 500},
		{&logv1.LogConfig{RetentionBytes: proto.Uint64(0)}, time.Hour, 0},
		{&logv1.LogConfig{RetentionAgeMicros: proto.Int64(math.MaxInt64)}, time.Duration(math.MaxInt64).Truncate(time.Microsecond), 0},
		{rpc.ConfigTo(api.LogConfig{RetentionAge: 1, RetentionBytes: 7}), time.Microsecond, 7},
		{rpc.ConfigTo(api.LogConfig{}), 0, 0},
	} {
		got, err := configure(uint64(i+1), step.sent)
		require.NoError(t, err)
		require.Equal(t, api.LogConfig{EntryBytesMax: 1 << 20, Zone: step.sent.GetZone(), RetentionAge: step.age, RetentionBytes: step.bytes}, got, "step %d", i)
	}
	for _, version := range []uint64{1, 99} {
		_, err = configure(version, &logv1.LogConfig{})
		require.ErrorAs(t, err, new(*api.StaleError))
	}
	_, err = configure(7, &logv1.LogConfig{RetentionAgeMicros: proto.Int64(math.MinInt64)})
	require.ErrorIs(t, err, api.ErrInvalid)
}

func TestOlderClientKeepsProducerExpiry(t *testing.T) {
	w := newWorld(t, wal.Config{})
	info, err := w.engine.logs.Create(t.Context(), "a", api.LogConfig{ProducerExpiry: time.Hour})
	require.NoError(t, err)
	older := rpc.ConfigTo(api.LogConfig{})
	older.ProducerExpiryMicros = nil
	a, err := w.client.ConfigureLog(t.Context(), &logv1.ConfigureLogRequest{LogId: uint64(info.ID), ConfigVersion: info.ConfigVersion, Config: older})
	require.NoError(t, err)
	require.Equal(t, time.Hour, rpc.ConfigFrom(a.GetLog().GetConfig()).ProducerExpiry)
}
