package node_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

// origin returns the origin of a log, through the running node's own client. It creates the log if it is missing.
func (r *restoring) origin(name string) (*wpd.Log, string) {
	log, err := r.proc.Node.Client().CreateOrOpen(r.Context(), name, wpd.LogConfig{})
	require.NoError(r, err)
	origin, err := log.CheckOrigin(r.Context(), "", 0)
	require.NoError(r, err)
	return log, origin
}

func TestOriginTellsLogsApart(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		ctx := r.Context()
		log, origin := r.origin("a")
		require.Regexp(r, `^cluster [0-9a-f-]{32,36} log \d+ incarnation 1$`, origin, "programs have stored this format")
		dialled, err := r.log.CheckOrigin(ctx, origin, 2)
		require.NoError(r, err)
		require.Equal(r, origin, dialled)
		for _, text := range []string{"", "x", origin + " ", origin[:len(origin)-1] + "0"} {
			_, err = log.CheckOrigin(ctx, text, 2)
			require.ErrorIs(r, err, wpd.ErrOtherLog, text)
		}

		other, err := node.Open(ctx, node.Config{Bucket: "mem://"})
		require.NoError(r, err)
		defer other.Close()
		twin, err := other.Client().Create(ctx, "a", wpd.LogConfig{})
		require.NoError(r, err)
		require.Equal(r, log.ID(), twin.ID())
		_, err = twin.CheckOrigin(ctx, origin, 2)
		require.ErrorIs(r, err, wpd.ErrOtherLog)
		_, err = twin.CheckOrigin(ctx, origin, 1)
		require.NoError(r, err, "an empty state fits every log")

		require.NoError(r, r.proc.Node.Client().Delete(ctx, "a"))
		_, err = log.CheckOrigin(ctx, origin, 2)
		require.ErrorIs(r, err, wpd.ErrDeleted)
		recreated, _ := r.origin("a")
		_, err = recreated.CheckOrigin(ctx, origin, 2)
		require.ErrorIs(r, err, wpd.ErrOtherLog)
	})
}

// The backup has only LSN 1 of the log "a", and lacks the log "b".
func TestOriginAfterRestore(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		ctx := r.Context()
		r.backUp()
		r.add("2", "3")
		_, before := r.origin("a")
		_, lostLog := r.origin("b")
		r.restore()
		newLog, _ := r.origin("b")
		_, err := newLog.CheckOrigin(ctx, lostLog, 2)
		require.ErrorIs(r, err, wpd.ErrOtherLog)

		r.add("7", "8", "9")
		embedded, after := r.origin("a")
		require.NotEqual(r, before, after)
		for _, log := range []*wpd.Log{embedded, r.log} {
			_, err = log.CheckOrigin(ctx, before, 3)
			require.ErrorIs(r, err, wpd.ErrOtherLog, "another entry has LSN 2 now")
			current, err := log.CheckOrigin(ctx, before, 2)
			require.NoError(r, err)
			require.Equal(r, after, current)
		}
	})
}
