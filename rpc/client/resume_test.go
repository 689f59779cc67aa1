package client_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/base/retry"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func TestQuietFollowerResumesAtOnceAfterEveryBreak(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const breaks, quiet = 10, 3 * time.Minute
		var opens atomic.Int32
		f := (&fake{}).serve(t)
		f.onRead = func(_ *logv1.ReadRequest, s readStream) error {
			if err := sendAll(s, start(3)); err != nil {
				return err
			}
			if opens.Add(1) > breaks {
				return sendAll(s, whole(t, 10, 3, 1)...)
			}
			return errors.Join(retry.Sleep(s.Context(), quiet), errors.New("broken"))
		}
		s := f.client(t)
		began := time.Now()
		st, err := s.Read(t.Context(), api.ReadRequest{Log: 7, Follow: true})
		require.NoError(t, err)
		c, err := st.Next(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 3, c.From)
		require.Equal(t, breaks*quiet, time.Since(began), "no pause is left over from an earlier break")
		require.NoError(t, st.Close())
		require.NoError(t, s.Close())
		f.stop()
	})
}

func TestFollowerGivesUpIfEveryStreamBreaksAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var opens atomic.Int32
		f := (&fake{}).serve(t)
		f.onRead = func(_ *logv1.ReadRequest, s readStream) error {
			opens.Add(1)
			return errors.Join(sendAll(s, start(3)), errors.New("broken"))
		}
		s := f.client(t)
		st, err := s.Read(t.Context(), api.ReadRequest{Log: 7, Follow: true})
		require.NoError(t, err)
		for range 2 {
			began := time.Now()
			_, err = st.Next(t.Context())
			require.ErrorIs(t, err, api.ErrUnavailable)
			require.InDelta(t, 120, time.Since(began).Seconds(), 1)
		}
		require.Less(t, opens.Load(), int32(300), "with pauses")
		require.NoError(t, st.Close())
		require.NoError(t, s.Close())
		f.stop()
	})
}
