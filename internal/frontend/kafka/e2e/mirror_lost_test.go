package e2e

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// loseRecord deletes the fragment that has a value, and returns its chain. The restart seals that, and empties the caches.
func (s *mirrorSide) loseRecord(value string) (chain fragment.Epoch) {
	s.Stop(0)
	for key, err := range s.Store.List(s.t.Context(), fragment.ChainsPrefix(), "") {
		require.NoError(s.t, err)
		data, _, err := s.Store.ReadRange(s.t.Context(), key, 0, 1<<20)
		require.NoError(s.t, err)
		if bytes.Contains(data, []byte(value)) {
			chain, _, err = fragment.ParseChainKey(key)
			require.NoError(s.t, err)
			require.NoError(s.t, s.Store.Delete(s.t.Context(), key))
		}
	}
	require.NotZero(s.t, chain)
	s.Start(0)
	s.AwaitReady()
	return chain
}

func TestMirrorAfterTheLossOfItsLastRecords(t *testing.T) {
	for name, diverged := range map[string]bool{"same source": false, "other record before the loss": true} {
		t.Run(name, func(t *testing.T) {
			inMirrorWorld(t, func(w *mirrorWorld) {
				_, err := w.from.Client().Create(w.Context(), "t", wpd.LogConfig{})
				require.NoError(w, err)
				w.from.produce("t", 0, "a b")
				w.catchUp()
				for _, words := range []string{"k=c", "k=vanishes k=vanishes k=vanishes"} {
					w.from.produce("t", 0, words)
					if diverged {
						w.lose("t", strings.ReplaceAll(words, "k=", "other="))
					} else {
						w.catchUp()
					}
				}
				chain := w.to.loseRecord("vanishes")
				w.from.produce("t", 0, "d")
				err = w.copyOne("t", mirror.Config{}).Err
				require.True(w, errs.Has[*wpd.DataLossError](err), "%v", err)

				_, err = w.to.admin.AcceptLoss(w.Context(), &adminv1.AcceptLossRequest{ChainEpoch: uint64(chain)})
				require.NoError(w, err)
				status := w.copyOne("t", mirror.Config{})
				if diverged {
					require.ErrorIs(w, status.Err, mirror.ErrDiverged)
					return
				}
				require.NoError(w, status.Err)
				require.Len(w, status.Warnings, 1)
				require.Contains(w, status.Warnings[0], "whose loss was accepted")
				for e, err := range w.to.log("t", 0).Read(w.Context(), wpd.From(7)) {
					require.NoError(w, err)
					require.Equal(w, "d", string(e.Data))
				}
				tail, err := w.to.log("t", 0).Tail(w.Context())
				require.NoError(w, err)
				require.EqualValues(w, 8, tail)
			})
		})
	}
}
