package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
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
		read, trim := w.token("reader", wpd.TokenConfig{}, "read:a"), w.token("keeper", wpd.TokenConfig{}, "read,trim:a")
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
