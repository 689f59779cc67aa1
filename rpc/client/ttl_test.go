package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// ConfigureLog answers as a node of 0.8.0 does for a stream whose time to live is an hour.
func (f *fake) ConfigureLog(context.Context, *logv1.ConfigureLogRequest) (*logv1.ConfigureLogResponse, error) {
	log := &logv1.Log{Id: 1, FirstLsn: 1, TailLsn: 1, Config: &logv1.LogConfig{}, TtlMicros: uint64(time.Hour.Microseconds())}
	return &logv1.ConfigureLogResponse{Log: log}, nil
}

func TestNodeThatIgnoresATimeToLiveIsNoticed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, ctx := (&fake{}).serve(t).client(t), t.Context()
		refused := func(err error) {
			t.Helper()
			require.ErrorIs(t, err, api.ErrInvalid)
			require.ErrorContains(t, err, "time to live: upgrade it")
		}
		config := api.LogConfig{TTL: time.Minute}
		_, err := s.Create(ctx, "a", config)
		refused(err)
		_, err = s.Fork(ctx, api.ForkRequest{Source: 1, Name: "b", Config: &config})
		refused(err)
		_, _, err = s.AppendIf(ctx, logservice.Conditional{Name: "a", Entries: make([]fragment.Entry, 1), IfTail: 1, ID: "x", Create: &config})
		refused(err)
		for _, ttl := range []time.Duration{0, time.Minute} {
			_, err = s.Configure(ctx, 1, 1, api.LogConfig{TTL: ttl})
			refused(err)
		}

		info, err := s.Configure(ctx, 1, 1, api.LogConfig{TTL: time.Hour, Zone: "east"})
		require.NoError(t, err, "it has changed another setting")
		require.Equal(t, time.Hour, info.Config.TTL)
	})
}
