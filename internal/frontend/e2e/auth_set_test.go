package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func (w *world) set(name string, change wpd.TokenChange) wpd.Token {
	w.t.Helper()
	t, err := w.Client().SetToken(w.ctx, name, change)
	require.NoError(w.t, err)
	return t
}

// endOf returns a channel that gets the error of a stream.
func endOf[M any](recv func() (M, error)) <-chan error {
	ended := make(chan error, 1)
	go func() {
		for {
			if _, err := recv(); err != nil {
				ended <- rpc.FromStatus(err, true)
				return
			}
		}
	}()
	return ended
}

func TestChangeEndsOnlyCallsThatLostTheirPermission(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		secret := w.token("app", wpd.TokenConfig{Lifetime: 10 * time.Second}, "read,append:*", "metrics")
		ctx, cc := with(w.ctx, secret), w.conn(1)
		follow := func(name string) <-chan error {
			stream, err := logv1.NewLogServiceClient(cc).Read(ctx, &logv1.ReadRequest{LogId: uint64(w.log(name).ID()), Follow: true})
			require.NoError(t, err)
			return endOf(stream.Recv)
		}
		kept, lost := follow("kept"), follow("lost")
		stream, err := adminv1.NewAdminServiceClient(cc).WatchStats(ctx, &adminv1.WatchStatsRequest{})
		require.NoError(t, err)
		stats, client := endOf(stream.Recv), w.client(1, secret)
		keptWriter, lostWriter := w.writer(client, "kept"), w.writer(client, "lost")
		time.Sleep(time.Second)
		require.Zero(t, len(kept)+len(lost)+len(stats))

		w.set("app", wpd.TokenChange{Remove: []string{"read,append:*", "metrics"}, Add: []string{"read,append:kept"}, Lifetime: new(time.Duration(0))})
		time.Sleep(5 * time.Second)
		require.Equal(t, 2, len(lost)+len(stats))
		require.ErrorContains(t, <-lost, "lacks the permission read")
		require.ErrorContains(t, <-stats, "lacks the permission metrics")
		_, err = lostWriter.Append(w.ctx, []byte("x"))
		require.ErrorIs(t, err, wpd.ErrNotAllowed)
		time.Sleep(10 * time.Second) // past the first expiry
		_, err = keptWriter.Append(w.ctx, []byte("x"))
		require.NoError(t, err)
		require.Empty(t, kept)

		w.set("app", wpd.TokenChange{Lifetime: new(time.Second)})
		require.ErrorContains(t, <-kept, "expired")
	})
}

func TestChangeReachesAnAppendThatWaitsForItsQuota(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		log := w.log("a")
		writer := w.writer(w.client(0, w.token("app", wpd.TokenConfig{AppendBytesPerSec: 100}, "read,append:a")), "a")
		appendDuring := func(change wpd.TokenChange) error {
			pending := writer.AppendAsync(w.ctx, wpd.Entry{Data: make([]byte, 2000)})
			time.Sleep(2 * time.Second)
			w.set("app", change)
			began := time.Now()
			_, err := pending.Wait(w.ctx)
			require.Less(t, time.Since(began), 5*time.Second)
			return err
		}
		require.NoError(t, appendDuring(wpd.TokenChange{AppendBytesPerSec: new(uint64(0))}))
		w.set("app", wpd.TokenChange{AppendBytesPerSec: new(uint64(100))})
		time.Sleep(time.Second)
		require.ErrorIs(t, appendDuring(wpd.TokenChange{Remove: []string{"append:a"}}), wpd.ErrNotAllowed)
		tail, err := log.Tail(w.ctx)
		require.NoError(t, err)
		require.EqualValues(t, 2, tail)
	})
}

func TestConcurrentChangesAreKeptOrRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		w.token("app", wpd.TokenConfig{LogsMax: 5}, "read:a")
		want, done := []string{"read:a"}, make(chan error)
		for i := range 9 {
			c, grant := w.Node(i%3).Client(), fmt.Sprint("append:log", i)
			want = append(want, grant)
			go func() {
				_, err := c.SetToken(w.ctx, "app", wpd.TokenChange{Add: []string{grant}})
				done <- err
			}()
		}
		for range 9 {
			require.NoError(t, <-done)
		}
		admin := w.client(1, w.root())
		for why, change := range map[string]wpd.TokenChange{
			"is at 10, not 1":           {Allow: []string{"admin"}, IfVersion: 1},
			"needs the token's version": {Allow: []string{"admin"}},
			"cannot remove read:a*":     {Remove: []string{"read:a*"}},
			"without a grant":           {Remove: want},
			"has no user":               {Password: "x"},
			"is empty":                  {},
		} {
			_, err := admin.SetToken(w.ctx, "app", change)
			require.ErrorContains(t, err, why)
		}
		tokens, err := admin.Tokens(w.ctx)
		require.NoError(t, err)
		require.ElementsMatch(t, want, tokens[0].Allow)
		changed, err := admin.SetToken(w.ctx, "app", wpd.TokenChange{Allow: []string{"trim:b"}, IfVersion: tokens[0].Version})
		require.NoError(t, err)
		require.Equal(t, []string{"trim:b"}, changed.Allow)
		require.EqualValues(t, 5, changed.LogsMax)
	})
}
