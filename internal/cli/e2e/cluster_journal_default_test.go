package e2e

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
			clitest.OnEmbedded(t, func(t *testing.T, w *clitest.World) {
				w.OK("topic", "defaults", "--config", "wpd.durability=journal", "--retention-age", "1s")
				var said string
				if how == "convert" {
					w.OK("topic", "create", "old", "--durability", "bucket")
					said = w.OK("cluster", "convert", "--to", "stateless")
				} else {
					w.OK("topic", "create", "old")
					said = w.Offline().OK("cluster", "recover", "--stateless", "--yes")
				}
				require.Contains(t, said, "wpd.durability=journal is removed")

				w = w.Serve(node.Config{Bucket: w.Bucket, Stateless: true})
				require.JSONEq(t, `{"defaults":{"retention.ms":"1000"}}`, w.OK("topic", "defaults", "-o", "json"))
				w.OK("topic", "create", "new")
				require.Contains(t, w.Fails(exit.Usage, "topic", "defaults", "--config", "wpd.durability=journal"), "with the defaults")
				require.Contains(t, w.Fails(exit.Usage, "topic", "set", "old", "--durability", "journal"), "needs a disk")
				changed := w.OK("topic", "set", "old", "--delete-config", "wpd.durability", "-o", "json")
				require.Contains(t, changed, `"settings":{"retention.ms":"1000"}`)
				require.Contains(t, changed, `"inherited":["retention.ms"]`)
			})
		})
	}
}
