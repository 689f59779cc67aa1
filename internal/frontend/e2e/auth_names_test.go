package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestLaterCharactersInNamesAndGrantsNeedTheirLevel(t *testing.T) {
	const name = "user:ann+1@example.com"
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.FoundingLevel = fsm.LevelNameCharacters - 1 }))
		_, err := w.Client().Create(w.ctx, name, wpd.LogConfig{})
		require.ErrorIs(t, err, wpd.ErrInvalid)
		require.ErrorContains(t, err, "wpd cluster upgrade")
		_, _, err = w.Client().CreateToken(w.ctx, "early", wpd.TokenConfig{Allow: []string{"read:" + name}})
		require.ErrorAs(t, err, new(*wpd.LevelError))

		_, _, err = w.Node(0).Node().UpgradeCluster(w.ctx)
		require.NoError(t, err)
		for _, log := range []string{name, name + ".evil", "user:bob=1"} {
			w.log(log)
		}
		c := w.client(0, w.token("ann", wpd.TokenConfig{}, "read:"+name, "read:user:bob=*"))
		for log, want := range map[string]error{name: nil, name + ".evil": wpd.ErrNotAllowed, "user:bob=1": nil} {
			_, err := c.Log(w.ctx, log)
			require.ErrorIs(t, err, want, log)
		}
	})
}
