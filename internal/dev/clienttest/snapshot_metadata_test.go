package clienttest

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const binaryMetadata = "term 7\x00\xff"

// metadataOf returns the metadata of each snapshot of a log.
func metadataOf(t *testing.T, log *wpd.Log) (all []string) {
	t.Helper()
	listed, err := log.Snapshots(t.Context())
	require.NoError(t, err)
	for _, x := range listed {
		all = append(all, x.Metadata)
	}
	return all
}

// saveUnread fails with io.ErrNoProgress if the save gets as far as reading its data.
func (d *database) saveUnread(metadata string) error {
	_, err := d.log.SaveSnapshot(d.ctx, wpd.Through(0), iotest.ErrReader(io.ErrNoProgress), wpd.SnapshotOptions{Metadata: metadata})
	return err
}

func TestSnapshotMetadataStaysWithItsSnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithEncryption())
		d := newDatabase(t, c.Client(), wpd.LogConfig{Encrypt: true})
		longest := strings.Repeat("x", 1024)
		require.ErrorAs(t, d.saveUnread(longest+"x"), new(*wpd.LimitError))
		want := []string{binaryMetadata, "", longest}
		for _, metadata := range want {
			d.write("a")
			require.Equal(t, metadata, d.save(wpd.SnapshotOptions{Keep: 3, Metadata: metadata}).Metadata)
		}
		require.Equal(t, want, metadataOf(t, d.log))
		require.Equal(t, binaryMetadata, d.info().Snapshots[0].Metadata)
		s, err := d.log.OpenSnapshot(d.ctx)
		require.NoError(t, err)
		require.Equal(t, longest, s.Info().Metadata)
		require.NoError(t, s.Close())

		fork, err := d.log.Fork(d.ctx, "fork", wpd.ForkOptions{At: 3})
		require.NoError(t, err)
		require.Equal(t, want[:2], metadataOf(t, fork))

		require.NoError(t, d.client.SetTrashWindow(d.ctx, time.Hour))
		require.NoError(t, d.client.Delete(d.ctx, "db"))
		_, err = d.client.RestoreTrash(d.ctx, wpd.TrashRestore{Name: "db"})
		require.NoError(t, err)
		back, err := d.client.Log(d.ctx, "db")
		require.NoError(t, err)
		require.Equal(t, want, metadataOf(t, back))
	})
}
