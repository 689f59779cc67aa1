package e2e

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

func bucketOn(raw blobstore.Raw) *blobstore.Bucket {
	return blobstore.New(keepOpen{raw}, blobstore.Options{})
}

// recoverInto returns the report, which the preview must have foreseen.
func (w *cursorWorld) recoverInto(home *testcluster.World) []adopt.SetBack {
	r, err := node.OpenRecovery(w.ctx, node.RecoverConfig{Store: bucketOn(home.Raw), DataDir: home.Dir})
	require.NoError(w, err)
	preview, err := r.Look(w.ctx)
	require.NoError(w, err)
	report, err := r.Run(w.ctx)
	require.NoError(w, errors.Join(err, r.Close()))
	require.Equal(w, report.SetBack, preview.SetBack)
	return report.SetBack
}

// A backup has the log's first ten entries, and cursors that were committed after ten more.
func TestRecoverySetsPositionsBack(t *testing.T) {
	for _, order := range []string{"read first", "append first", "recover twice"} {
		t.Run(order, func(t *testing.T) {
			inCursorWorld(t, 2, nil, func(w *cursorWorld) {
				ahead := w.open(w.log, "ahead")
				require.NoError(w, w.open(w.log, "behind").CommitTo(w.ctx, 4))
				_, err := w.log.HoldCursor(w.ctx, "ahead", true)
				require.NoError(w, err)
				_, err = w.Node(1).Node().MoveLog(w.ctx, "orders", w.Node(1).Name)
				require.NoError(w, err)
				w.moveShard(0)
				require.NoError(w, ahead.CommitTo(w.ctx, 2))
				_, err = w.log.Hold(w.ctx, "audit", 15)
				require.NoError(w, err)
				var snapshot bytes.Buffer
				require.NoError(w, w.Node(0).Node().SaveSnapshot(w.ctx, &snapshot))

				// The log's chain is copied before these appends, and the shard's after them.
				live := w.Store.(*blobtest.Mem)
				source, target := live.Clone(), blobtest.NewMem()
				w.add(10)
				require.NoError(w, ahead.CommitTo(w.ctx, 21))
				w.view(func(s *fsm.State) {
					l, _ := s.LogByName(shardLog)
					x, _ := l.Last()
					for _, key := range live.Keys(fragment.ChainPrefix(x.Epoch)) {
						data, _ := live.Object(key)
						source.Put(key, data)
					}
				})
				epoch := w.cursor("ahead").Epoch
				_, err = backup.Run(w.ctx, backup.Config{
					Moment: func(_ context.Context, to io.Writer) (backup.Moment, error) {
						_, err := to.Write(snapshot.Bytes())
						return backup.Moment{Failure: "the writers were not asked"}, err
					},
					Source: bucketOn(source), Target: bucketOn(target), Logger: slog.New(slog.DiscardHandler),
				})
				require.NoError(w, err)

				home := &testcluster.World{Raw: target, Dir: filepath.Join(w.TempDir(), "node"), Config: node.Config{GC: node.GCConfig{Interval: -1}}}
				require.Equal(w, []adopt.SetBack{
					{Kind: "cursor", Name: "ahead", Log: "orders", LogID: w.log.ID(), From: 21, To: 11},
					{Kind: "hold", Name: "audit", Log: "orders", LogID: w.log.ID(), From: 15, To: 11},
				}, w.recoverInto(home))
				var p *testcluster.Proc
				start := func() {
					p, err = home.Start(w.ctx)
					require.NoError(w, err)
					w.log, err = p.Client().Log(w.ctx, "orders")
					require.NoError(w, err)
				}
				start()
				defer func() { p.Crash() }()
				if order == "read first" {
					require.EqualValues(w, 11, w.cursor("ahead").Next)
				}
				w.add(30)
				require.NoError(w, p.Stop())
				if order == "recover twice" {
					w.recoverInto(home)
				}
				start()
				c := w.cursor("ahead")
				require.EqualValues(w, 11, c.Next)
				require.EqualValues(w, 30, c.Lag)
				require.Greater(w, c.Epoch, epoch, "its old reader is fenced")
				require.EqualValues(w, 4, w.cursor("behind").Next)
				require.Contains(w, w.info().Holds, wpd.Hold{Name: "audit", From: 11})

				// It is set back only once.
				require.NoError(w, w.open(w.log, "ahead").CommitTo(w.ctx, 35))
				require.NoError(w, p.Stop())
				start()
				require.EqualValues(w, 35, w.cursor("ahead").Next)
			})
		})
	}
}

// A cursor's hold that a recovery has set back still follows the cursor.
func TestHoldThatWasSetBackIsReplaced(t *testing.T) {
	inCursorWorld(t, 1, nil, func(w *cursorWorld) {
		r := w.open(w.log, "a")
		require.NoError(w, r.CommitTo(w.ctx, 8))
		_, err := w.log.HoldCursor(w.ctx, "a", true)
		require.NoError(w, err)
		w.gc()
		_, err = w.Node(0).Node().Logs().SetHold(w.ctx, w.log.ID(), wpd.Hold{Name: w.info().Holds[0].Name, From: 3})
		require.NoError(w, err)
		require.NoError(w, r.CommitTo(w.ctx, 9))
		w.gc()
		require.NoError(w, w.log.Trim(w.ctx, 9))
	})
}
