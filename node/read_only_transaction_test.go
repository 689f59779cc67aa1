package node_test

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func TestReadOnlyAtAnInterruptedAtomicAppend(t *testing.T) {
	withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		log := writer.put(t, "a")
		atomic := func(data string) error {
			_, err := writer.Client().AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{{Log: log, Entries: []wpd.Entry{{Data: []byte(data)}}}}})
			return err
		}
		require.NoError(t, atomic("committed"))
		_, err := writer.PauseCommits(ctx, 1, false)
		require.NoError(t, err)
		interrupted := make(chan error, 1)
		go func() { interrupted <- atomic("open") }()
		_, err = log.Tail(ctx, wpd.AtLeast(3))
		require.NoError(t, err)
		writer.kill()
		require.Error(t, <-interrupted)

		replica := openLog(t, reader.Client(), "a")
		_, err = replica.Tail(ctx, wpd.AtLeast(3))
		require.NoError(t, err)
		caughtUp := make(chan wpd.LSN, 1)
		notify := wpd.OnCaughtUp(func(next wpd.LSN) { caughtUp <- next })
		followLog(t, reader.Client(), "a", notify, wpd.AllowStale()).expect(t, "committed")
		select {
		case next := <-caughtUp:
			require.EqualValues(t, 3, next)
		case <-ctx.Done():
			require.FailNow(t, "a follower with AllowStale has not caught up")
		}

		var r *wpd.Reader
		for _, opts := range [][]wpd.ReadOption{{wpd.AtLeast(3)}, {wpd.Linearizable(), wpd.Follow(), notify}, {wpd.Linearizable()}} {
			r, err = replica.Reader(ctx, wpd.From(3), opts...)
			require.NoError(t, err)
			defer r.Close()
			_, err = r.Next(ctx)
			require.ErrorIs(t, err, wpd.ErrUnavailable)
			require.ErrorContains(t, err, "open transaction at LSN 3")
		}
		require.Empty(t, caughtUp)
		byDefault, err := replica.Reader(ctx, wpd.From(3))
		require.NoError(t, err)
		defer byDefault.Close()
		_, err = byDefault.Next(t.Context())
		require.Equal(t, &wpd.OpenTransactionError{LSN: 3, Log: "a", LogID: replica.ID()}, err)

		require.Equal(t, []string{"committed"}, b.writer().get(t, "a"))
		_, err = r.Next(t.Context())
		require.Equal(t, io.EOF, err, "the call can be repeated")
		require.EqualValues(t, 5, r.Position())
	})
}
