package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// Each node is called in turn, so at least two of them forward to the cursor's writer.
func TestHoldingCursorNeedsTrim(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		audit := func(at int) string { return filepath.Join(dir, fmt.Sprint(at)) }
		w := newWorld(t, 3, testcluster.WithConfig(func(i int, c *node.Config) { c.Auth.AuditLog = audit(i) }))
		log := w.log("a")
		for range 3 {
			_, err := w.writer(w.Client(), "a").Append(w.ctx, []byte("x"))
			require.NoError(t, err)
		}
		read, trim := w.token("reader", wpd.TokenConfig{}, "read,cursor:a"), w.token("keeper", wpd.TokenConfig{}, "cursor,trim:a")
		for at := range 3 {
			reader, err := w.client(at, read).Log(w.ctx, "a")
			require.NoError(t, err)
			keeper, err := w.client(at, trim).Log(w.ctx, "a")
			require.NoError(t, err)
			_, err = reader.SetCursor(w.ctx, "c", wpd.From(1))
			require.NoError(t, err)
			_, err = reader.HoldCursor(w.ctx, "c", true)
			require.ErrorIs(t, err, wpd.ErrNotAllowed)
			_, err = keeper.HoldCursor(w.ctx, "c", true)
			require.NoError(t, err)

			_, err = reader.HoldCursor(w.ctx, "c", false)
			require.ErrorIs(t, err, wpd.ErrNotAllowed)
			_, err = reader.SetCursor(w.ctx, "c", wpd.From(4))
			require.ErrorIs(t, err, wpd.ErrNotAllowed)
			require.ErrorIs(t, reader.DeleteCursor(w.ctx, "c"), wpd.ErrNotAllowed)
			require.ErrorAs(t, log.Trim(w.ctx, 2), new(*wpd.HeldError))

			r, err := reader.CursorReader(w.ctx, "c", wpd.From(1))
			require.NoError(t, err)
			require.NoError(t, r.CommitTo(w.ctx, 2))
			require.NoError(t, r.Close())
			_, err = keeper.SetCursor(w.ctx, "c", wpd.From(3))
			require.NoError(t, err)
			require.NoError(t, keeper.DeleteCursor(w.ctx, "c"))

			var got []string
			for text := range strings.Lines(w.read(audit(at))) {
				var line struct {
					Who, Action, Log, Result string
					Request                  map[string]any
				}
				require.NoError(t, json.Unmarshal([]byte(text), &line))
				if call, ok := strings.CutPrefix(line.Action, "wpd.log.v1.CursorService/"); ok {
					got = append(got, fmt.Sprintf("%s %s %s %v %s", line.Who, call, line.Log, line.Request, line.Result))
				}
			}
			require.Equal(t, []string{
				"reader SetCursor a map[cursor:c hold:true] denied",
				"keeper SetCursor a map[cursor:c hold:true] ok",
				"reader SetCursor a map[cursor:c hold:false] denied",
				"reader SetCursor a map[cursor:c next_lsn:4] denied",
				"reader DeleteCursor a map[cursor:c] denied",
				"reader OpenCursor a map[cursor:c] ok",
				"keeper SetCursor a map[cursor:c next_lsn:3] ok",
				"keeper DeleteCursor a map[cursor:c] ok",
			}, got)
		}
	})
}

func TestReadChangesNoCursor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, key, _ := newOIDCWorld(t, 1)
		log := w.log("a")
		_, err := w.writer(w.Client(), "a").Append(w.ctx, []byte("x"))
		require.NoError(t, err)
		before, err := log.SetCursor(w.ctx, "billing", wpd.From(1))
		require.NoError(t, err)
		w.token("team", wpd.TokenConfig{Claim: "groups=team"}, "read:a")
		for _, secret := range []string{w.token("reader", wpd.TokenConfig{}, "read:a", "cursor:b"), key.Sign(time.Hour, inGroups("team"))} {
			reader, err := w.client(0, secret).Log(w.ctx, "a")
			require.NoError(t, err)
			_, errSet := reader.SetCursor(w.ctx, "billing", wpd.Tail)
			_, errOpen := reader.CursorReader(w.ctx, "billing", wpd.Earliest)
			for _, err := range []error{errSet, errOpen, reader.DeleteCursor(w.ctx, "billing")} {
				require.ErrorIs(t, err, wpd.ErrNotAllowed)
				require.ErrorContains(t, err, `lacks the permission cursor on log "a"`)
			}
			after, err := reader.Cursor(w.ctx, "billing")
			require.NoError(t, err)
			require.Equal(t, before.Next, after.Next)
			require.Equal(t, before.Epoch, after.Epoch)
		}
	})
}

func TestConsumersGoOnAfterTheRaiseToCursorPermission(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.FoundingLevel = fsm.LevelCursorPermission - 1 }))
		w.log("a")
		for range 3 {
			_, err := w.writer(w.Client(), "a").Append(w.ctx, []byte("x"))
			require.NoError(t, err)
		}
		log, err := w.client(0, w.token("consumer", wpd.TokenConfig{}, "read:a", "append:b")).Log(w.ctx, "a")
		require.NoError(t, err)
		r, err := log.CursorReader(w.ctx, "c", wpd.Earliest)
		require.NoError(t, err)
		defer func() { require.NoError(t, r.Close()) }()
		require.NoError(t, r.CommitTo(w.ctx, 2))

		// An older node would ignore the whole grant.
		_, _, err = w.Client().CreateToken(w.ctx, "early", wpd.TokenConfig{Allow: []string{"read,cursor:a"}})
		require.ErrorAs(t, err, new(*wpd.LevelError))
		_, err = w.Client().SetToken(w.ctx, "consumer", wpd.TokenChange{Add: []string{"cursor:b"}})
		require.ErrorAs(t, err, new(*wpd.LevelError))

		_, _, err = w.Node(0).Node().UpgradeCluster(w.ctx)
		require.NoError(t, err)
		require.NoError(t, r.CommitTo(w.ctx, 3))
		tokens, err := w.Client().Tokens(w.ctx)
		require.NoError(t, err)
		require.Equal(t, []string{"read,cursor:a", "append:b"}, tokens[0].Allow)

		_, err = w.Client().SetToken(w.ctx, "consumer", wpd.TokenChange{Remove: []string{"cursor:a"}})
		require.NoError(t, err)
		require.ErrorContains(t, r.CommitTo(w.ctx, 4), "lacks the permission cursor")
	})
}
