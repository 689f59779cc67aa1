package node_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// The backup is from before the old writer was opened, so it does not know that generation.
func TestAtomicAppendIsFencedByARestore(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		ctx := r.Context()
		client, err := r.world.Dial(ctx)
		require.NoError(r, err)
		defer client.Close() //nolint:errcheck // it repeats the errors that the test has checked
		log, err := client.Log(ctx, "a")
		require.NoError(r, err)
		r.backUp()
		old, err := log.Writer(ctx, wpd.Exclusive())
		require.NoError(r, err)
		a := wpd.Atomic{ID: "x", Parts: []wpd.Part{{Writer: old, Entries: []wpd.Entry{{Data: []byte("2")}}}}}
		_, err = client.AppendAtomic(ctx, a)
		require.NoError(r, err)

		r.restore()
		restored, err := r.proc.Node.Client().Log(ctx, "a")
		require.NoError(r, err)
		_, err = restored.Writer(ctx, wpd.Exclusive())
		require.NoError(r, err)
		a.Sequence++
		_, err = client.AppendAtomic(ctx, a)
		var fenced *wpd.FencedError
		require.ErrorAs(r, err, &fenced)
		require.Equal(r, "generation", fenced.What)
		require.ErrorAs(r, old.Err(), &fenced)
	})
}
