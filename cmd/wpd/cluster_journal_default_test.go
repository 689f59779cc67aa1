package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func TestStatelessNodeLosesTheJournalDefault(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"convert", "recover"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			w := clitest.EmbeddedWorld(t, t.TempDir())
			w.OK("topic", "defaults", "--config", "wpd.durability=journal", "--retention-age", "1s")
			var said string
			if how == "convert" {
				w.OK("topic", "create", "old", "--durability", "bucket")
				said = w.OK("cluster", "convert", "--to", "stateless")
			} else {
				w.OK("topic", "create", "old")
				bucketOnly := &clitest.World{T: t, Flags: []string{"--bucket", w.Bucket}}
				said = bucketOnly.OK("cluster", "recover", "--stateless", "--yes")
			}
			require.Contains(t, said, "wpd.durability=journal is removed")

			n, err := node.Open(t.Context(), node.Config{Bucket: w.Bucket, Stateless: true, Listen: "127.0.0.1:0"})
			require.NoError(t, err)
			defer func() { require.NoError(t, n.Close()) }()
			w = &clitest.World{T: t, Flags: []string{"--addr", n.Addr().String()}}
			require.JSONEq(t, `{"defaults":{"retention.ms":"1000"}}`, w.OK("topic", "defaults", "-o", "json"))
			w.OK("topic", "create", "new")
			require.Contains(t, w.Fails(exit.Usage, "topic", "defaults", "--config", "wpd.durability=journal"), "with the defaults")
			require.Contains(t, w.Fails(exit.Usage, "topic", "set", "old", "--durability", "journal"), "needs a disk")
			changed := w.OK("topic", "set", "old", "--delete-config", "wpd.durability", "-o", "json")
			require.Contains(t, changed, `"settings":{"retention.ms":"1000"}`)
			require.Contains(t, changed, `"inherited":["retention.ms"]`)
		})
	}
}
