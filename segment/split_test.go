package segment

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestSealOfStatesThatExceedAnObject(t *testing.T) {
	const logs, producers = 150, 450
	s := newStore()
	w := create(t, s, Options{})
	var all []fragment.ProducerState
	for id := range fragment.ProducerID(producers) {
		all = append(all, fragment.ProducerState{ID: id + 1, Name: fmt.Sprintf("%0250d", id), Epoch: 1, Last: 1})
	}
	for log := fragment.LogID(1); log <= logs; log++ {
		_, err := w.Note(nil, fragment.LogState{Log: log, Attachment: fragment.Attachment(log), End: 1, Producers: all})
		require.NoError(t, err)
	}
	require.NoError(t, w.Close(t.Context()))

	request := SealRequest{Chain: testChain, Sealer: testSealer}
	sealed, err := Seal(t.Context(), s, request)
	require.NoError(t, err)
	require.Greater(t, encodeIndex(testChain, sealed.Content).Size, fragment.ObjectBytesMax)
	again, err := Seal(t.Context(), s, request)
	require.NoError(t, err)
	require.Equal(t, sealed.Index, again.Index)

	r := NewReader(s, NewCache(1<<20), nil)
	defer r.Close()
	v := View{Chain: testChain, Sealed: &fragment.Cut{From: 1, To: sealed.At, Index: sealed.Index}}
	for log := fragment.LogID(1); log <= logs; log++ {
		state, found, err := r.State(t.Context(), v, log)
		require.NoError(t, err)
		require.True(t, found)
		require.Len(t, state.Producers, producers)
		require.Equal(t, all[producers-1], state.Producers[producers-1])
	}
}

// The commit's answer is lost, so the writer tries again.
func TestRetriedCutKeepsItsIndex(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		made := &commits{fail: func(n int) error {
			if n == 0 {
				return errors.New("no answer")
			}
			return nil
		}}
		w := create(t, newStore(), Options{Commit: made.commit})
		for log := fragment.LogID(1); log <= 300; log++ {
			p := fragment.ProducerState{ID: 1, Name: strings.Repeat("n", 250), Epoch: 1}
			_, err := w.Note(nil, fragment.LogState{Log: log, Attachment: 1, End: 1, Producers: []fragment.ProducerState{p}})
			require.NoError(t, err)
		}
		require.NoError(t, w.Flush(t.Context()))
		require.NoError(t, w.CutNow(t.Context()))
		require.Equal(t, 2, made.attempts())
		require.Len(t, made.all(), 1)
		require.NoError(t, w.Close(t.Context()))
	})
}

func TestCutErrNamesACutThatKeepsFailing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, made := newStore(), &commits{}
		hung := s.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "index/", Hang: true})
		w := create(t, s, Options{Commit: made.commit, CutFragments: 1})
		done, _ := newAppender(t, w).add(1, 10)
		require.NoError(t, done.wait())
		time.Sleep(cutPatience / 2)
		require.NoError(t, w.CutErr())
		time.Sleep(cutPatience)
		require.Positive(t, hung.Hits())
		require.ErrorContains(t, w.CutErr(), "the bucket has not accepted its index")

		hung.Release()
		require.NoError(t, w.CutNow(t.Context()))
		require.NoError(t, w.CutErr())
		require.NoError(t, w.Close(context.Background()))
	})
}

// The follower learns of each cut only after it has seen later entries, so the log is never idle.
func TestFollowerForgetsProducersThatCutsCover(t *testing.T) {
	const rounds = 20
	s, made := newStore(), &commits{}
	w := create(t, s, Options{Commit: made.commit})
	f := NewFollower(testChain, nil, FollowerOptions{})
	r := NewReader(s, NewCache(1<<20), nil)
	defer r.Close()
	for n := range uint64(rounds) {
		b := makeBatch(1, fragment.ProducerID(n+1), 1, fragment.LSN(n+1), 1, 10)
		require.NoError(t, w.Reserve(t.Context(), fairqueue.Flow{}, b.Len()))
		_, err := w.Append(single(1, b, 0, newAck(t)))
		require.NoError(t, err)
		require.NoError(t, w.Flush(t.Context()))
		require.NoError(t, f.Walk(t.Context(), s, WalkOptions{}))
		f.Committed(made.all())

		held, _ := f.State(1)
		require.LessOrEqual(t, len(held.Producers), 2)
		whole, _, err := r.State(t.Context(), View{Chain: testChain, Open: f}, 1)
		require.NoError(t, err)
		require.Len(t, whole.Producers, int(n+1))
		require.NoError(t, w.CutNow(t.Context()))
	}
	require.NoError(t, w.Close(t.Context()))
}
