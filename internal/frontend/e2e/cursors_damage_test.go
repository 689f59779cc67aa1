package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/node"
)

type keepOpen struct{ blobstore.Raw }

func (keepOpen) Close() error { return nil }

func TestRecoverFromTheBucketAlone(t *testing.T) {
	inCursorWorld(t, 1, nil, func(w *cursorWorld) {
		require.NoError(w, w.open(w.log, "billing").CommitTo(w.ctx, 4))
		_, err := w.log.HoldCursor(w.ctx, "billing", true)
		require.NoError(w, err)
		w.Kill(0)
		w.Wipe(0)
		r, err := node.OpenRecovery(w.ctx, node.RecoverConfig{Store: blobstore.New(keepOpen{w.Store}, blobstore.Options{}), DataDir: w.Node(0).Dir, Name: "n1"})
		require.NoError(w, err)
		_, err = r.Run(w.ctx)
		require.NoError(w, err)
		require.NoError(w, r.Close())
		w.Start(0)
		require.EqualValues(w, 4, w.cursor("billing").Next)
		w.gc()
		_ = requireType[*wpd.HeldError](w, w.log.Trim(w.ctx, 5))
	})
}
