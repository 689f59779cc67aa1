package clienttest

import (
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

func TestWriteSnapshot(t *testing.T) {
	onNode(t, node.Config{}, func(t *testing.T, _ *node.Node, d *database) {
		d.write("ab")
		trim := wpd.SnapshotOptions{Keep: 1, Trim: true}
		write := func(w io.Writer) error {
			_, err := w.Write(twoChunks)
			return err
		}

		broken := errors.New("the encoder has failed")
		_, err := d.primary.WriteSnapshot(d.ctx, wpd.Through(2), func(w io.Writer) error { return errors.Join(write(w), broken) }, trim)
		require.ErrorIs(t, err, broken)
		_, err = d.primary.WriteSnapshot(d.ctx, wpd.Through(2), func(w io.Writer) error {
			d.promote()
			_ = write(w) // a function that drops the error must not get a snapshot either
			return nil
		}, trim)
		require.ErrorAs(t, err, new(*wpd.FencedError))
		require.Equal(t, "ab", restored(t, d.log))

		_, err = d.primary.WriteSnapshot(d.ctx, wpd.Through(1), write, trim)
		require.NoError(t, err)
		require.True(t, "["+string(twoChunks)+"]b" == restored(t, d.log))
		require.EqualValues(t, 2, d.info().First)

		_, err = d.log.WriteSnapshot(d.ctx, wpd.Through(2), func(io.Writer) error { return nil }, trim)
		require.NoError(t, err)
		require.Equal(t, "[]", restored(t, d.log))
	})
}
