package main

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func TestBackupIsOfOneMomentOrFails(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		url := connect.FileURL(t.TempDir())
		files, err := drivers.Open(t.Context(), url, blobstore.Options{})
		require.NoError(t, err)
		faults := blobtest.NewFaults(files.Raw())
		store := blobstore.New(faults, blobstore.Options{})
		t.Cleanup(func() { require.NoError(t, store.Close()) })
		w := base.Serve(node.Config{Store: store})
		w.AppendNumbers("orders", 1, 5)
		log, err := w.Node.Client().Log(t.Context(), "orders")
		require.NoError(t, err)
		writer, err := log.Writer(t.Context())
		require.NoError(t, err)
		copied := t.TempDir()

		// Under a steady load, each attempt finds an upload that has just begun.
		slow := faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Delay: 10 * time.Second})
		stop := make(chan struct{})
		var load sync.WaitGroup
		load.Go(func() {
			for {
				writer.AppendAsync(t.Context(), wpd.Entry{Data: []byte("x")})
				select {
				case <-stop:
					return
				case <-time.After(3 * time.Second):
				}
			}
		})
		code, _, stderr := w.Run("backup", "--to", copied, "--from", url)
		close(stop)
		load.Wait()
		require.Zero(t, code, stderr)
		require.Positive(t, slow.Hits())
		slow.Remove()
		last, err := writer.Append(t.Context(), []byte("last"))
		require.NoError(t, err)

		hung := faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Hang: true})
		writer.AppendAsync(t.Context(), wpd.Entry{Data: []byte("never acknowledged")})
		require.Contains(t, w.Fails(exit.Unknown, "backup", "--to", copied, "--from", url), "not of one moment")
		require.Positive(t, hung.Hits())
		require.Equal(t, "last\n", base.At("--bucket", copied).OK("read", "orders", "--from", fmt.Sprint(last)))
		hung.Remove()
		hung.Release()
		require.NoError(t, writer.Close())
	})
}
