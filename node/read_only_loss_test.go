package node_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// putEach appends the entries from to to, one in each fragment, and returns the keys of those by entry.
func (b *statelessBucket) putEach(writer *instance, name string, from, to int) map[int]string {
	w, err := writer.put(b.t, name).Writer(b.t.Context())
	require.NoError(b.t, err)
	keys := map[int]string{}
	for i := from; i <= to; i++ {
		_, err := w.Append(b.t.Context(), []byte(fmt.Sprint(i)))
		require.NoError(b.t, err)
		keys[i] = slices.Max(b.mem.Keys(fragment.ChainsPrefix()))
	}
	return keys
}

// lose removes an object, and returns a function that puts it back.
func (b *statelessBucket) lose(key string) (putBack func()) {
	time.Sleep(5 * time.Second) // a hedged create that is still on its way would put it back
	object, _ := b.mem.Object(key)
	require.True(b.t, b.mem.Lose(key))
	return func() { b.mem.Put(key, object) }
}

// readWithLosses returns the entries of a linearizable read, with "lost" for each LSN that is reported so.
func readWithLosses(t *testing.T, c *wpd.Client, name string) (all []string) {
	t.Helper()
	for e, err := range openLog(t, c, name).Read(t.Context(), wpd.Earliest, wpd.Linearizable()) {
		if loss, ok := errors.AsType[*wpd.DataLossError](err); ok {
			all = append(all, slices.Repeat([]string{"lost"}, int(loss.To-loss.From))...)
			continue
		}
		require.NoError(t, err)
		all = append(all, string(e.Data))
	}
	return all
}

func entriesExcept(n int, lost ...int) (all []string) {
	for i := 1; i <= n; i++ {
		all = append(all, fmt.Sprint(i))
	}
	for _, i := range lost {
		all[i-1] = "lost"
	}
	return all
}

func serve(in *instance, method, path, body string) *httptest.ResponseRecorder {
	got, r := httptest.NewRecorder(), httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	node.APIHandler(in.Node).ServeHTTP(got, r)
	return got
}

func TestReadOnlyReportsLostFragments(t *testing.T) {
	for name, lost := range map[string][]int{
		"one": {11}, "the first": {1}, "the last but one": {39}, "two apart": {11, 13}, "several": {11, 12, 13},
		"many": {11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24},
	} {
		t.Run(name, func(t *testing.T) {
			withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
				ctx := t.Context()
				keys := b.putEach(writer, "a", 1, 40)
				var putBack []func()
				for _, i := range lost {
					putBack = append(putBack, b.lose(keys[i]))
				}
				want := entriesExcept(40, lost...)
				require.Equal(t, want, readWithLosses(t, reader.Client(), "a"))
				tail, err := openLog(t, reader.Client(), "a").Tail(ctx)
				require.NoError(t, err)
				require.Equal(t, wpd.LSN(41), tail)
				require.ErrorContains(t, reader.Ready(ctx), keys[lost[0]])

				for _, f := range putBack {
					f()
				}
				require.Equal(t, entriesExcept(40), readWithLosses(t, reader.Client(), "a"))
				require.NoError(t, reader.Ready(ctx))
			})
		})
	}
}

// The reader has just found the end of the log, and a long run of fragments is lost right there.
func TestReadOnlyNoticesALongRunAtOnce(t *testing.T) {
	withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
		b.putEach(writer, "a", 1, 1)
		require.Equal(t, entriesExcept(1), readWithLosses(t, reader.Client(), "a"))
		resume := reader.pause()
		time.Sleep(200 * time.Millisecond) // requests that were on their way end
		before := len(b.mem.Keys(fragment.ChainsPrefix()))
		keys := b.putEach(writer, "a", 2, 14)
		time.Sleep(2 * time.Second) // so do hedged creates
		for _, key := range b.mem.Keys(fragment.ChainsPrefix())[before:] {
			if key < keys[12] {
				require.True(t, b.mem.Lose(key))
			}
		}
		resume()
		require.Equal(t, entriesExcept(14, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11), readWithLosses(t, reader.Client(), "a"))
	})
}

func TestReadOnlyReportsLossAtEveryFrontEnd(t *testing.T) {
	withReader(t, func(t *testing.T, b *statelessBucket, writer, _ *instance) {
		keys := b.putEach(writer, "a", 1, 10)
		b.lose(keys[1])
		b.mem.Put(keys[5], []byte("damaged"))
		want := entriesExcept(10, 1, 5)
		var network testcluster.Network
		reader := b.reader(node.Config{Listener: network.Listen()})
		require.Equal(t, want, readWithLosses(t, dialInMemory(t, &network), "a"))
		require.Equal(t, http.StatusGone, serve(reader, "GET", "/v1/stream/a?offset=-1", "").Code)
		require.Contains(t, serve(reader, "GET", "/v1/entries/a", "").Body.String(), "data loss")

		bucket, err := offline.Open(t.Context(), b.direct(), offline.Options{})
		require.NoError(t, err)
		log, err := bucket.Find("a")
		require.NoError(t, err)
		var got []string
		for e, err := range bucket.Read(t.Context(), log, offline.ReadOptions{}) {
			if errs.Has[*wpd.DataLossError](err) {
				got = append(got, "lost")
				continue
			}
			require.NoError(t, err)
			got = append(got, string(e.Data))
		}
		require.Equal(t, want, got)
	})
}

func TestReadOnlyFollowerPassesLostFragment(t *testing.T) {
	for _, lag := range []time.Duration{0, 2 * time.Second} {
		withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
			b.putEach(writer, "a", 1, 1)
			follower := followLog(t, reader.Client(), "a", wpd.MaxLag(lag))
			follower.expect(t, "1")
			resume := reader.pause()
			time.Sleep(200 * time.Millisecond) // requests that were on their way end
			key := b.putEach(writer, "a", 2, 2)[2]
			writer.put(t, "other", "x") // so the log ends in the lost fragment
			require.True(t, b.mem.Lose(key))
			resume()
			loss, ok := errors.AsType[*wpd.DataLossError](follower.next(t).err)
			require.True(t, ok)
			require.Equal(t, []any{wpd.LSN(2), wpd.LSN(3), key}, []any{loss.From, loss.To, loss.Object})
		})
	}
}

// A fragment describes only its predecessor. What the objects before that held, only the writer's index says.
func TestReadOnlyRefusesTailBehindSeveralLostFragments(t *testing.T) {
	withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
		ctx := t.Context()
		writer.put(t, "b")
		first := b.putEach(writer, "a", 1, 2)[2]
		keys := b.putEach(writer, "b", 1, 3)
		for _, key := range b.mem.Keys(fragment.ChainsPrefix()) {
			if first <= key && key <= keys[1] {
				b.lose(key)
			}
		}
		require.Equal(t, entriesExcept(3, 1), readWithLosses(t, reader.Client(), "b"))
		log := openLog(t, reader.Client(), "a")
		for _, level := range []api.Level{{}, {MaxLag: time.Second}, {Linearizable: true}} {
			_, _, err := reader.Logs().Tail(ctx, log.ID(), level)
			require.ErrorIs(t, err, wpd.ErrUnavailable)
			require.ErrorContains(t, err, keys[1])
		}

		time.Sleep(12 * time.Minute) // the writer cuts its chain
		require.Equal(t, entriesExcept(2, 2), readWithLosses(t, reader.Client(), "a"))
		require.NoError(t, reader.Ready(ctx))
	})
}

// Creates finish out of order, and a crash leaves such a hole for good.
func TestReadOnlyTakesLateFragmentForNoLoss(t *testing.T) {
	withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
		ctx := t.Context()
		w, err := writer.put(t, "a", "1").Writer(ctx)
		require.NoError(t, err)
		before := b.mem.Keys(fragment.ChainsPrefix())
		epoch, last, err := fragment.ParseChainKey(slices.Max(before))
		require.NoError(t, err)
		writer.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: fragment.ChainKey(epoch, last+1), Hang: true})
		for range 4 {
			w.AppendAsync(ctx, wpd.Entry{Data: []byte("late")})
			time.Sleep(time.Second)
		}
		require.Greater(t, len(b.mem.Keys(fragment.ChainsPrefix())), len(before))
		for range 2 {
			require.Equal(t, []string{"1"}, reader.get(t, "a"))
			require.NoError(t, reader.Ready(ctx))
			writer.kill()
			time.Sleep(time.Minute)
		}
	})
}

func TestReadOnlyReportsLostRecord(t *testing.T) {
	withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
		ctx := t.Context()
		b.putEach(writer, "a", 1, 1)
		writer.put(t, "b")
		log := openLog(t, reader.Client(), "b")
		time.Sleep(5 * time.Second) // the writer saves a checkpoint
		resume := reader.pause()
		time.Sleep(time.Second) // requests that were on their way end
		noCheckpoint := writer.faults.Add(blobtest.Fault{Kind: blobtest.Create, Before: blobtest.ErrFault, Match: func(op blobtest.Op) bool {
			return strings.Contains(op.Key, "checkpoint")
		}})
		defer noCheckpoint.Remove()
		known := len(b.mem.Keys(metalog.Prefix))
		writer.put(t, "b", "1") // its record attaches the log
		writer.put(t, "c", "1")
		key := b.mem.Keys(metalog.Prefix)[known]
		putBack := b.lose(key)
		resume()

		_, _, err := reader.Logs().Tail(ctx, log.ID(), api.Level{Linearizable: true})
		require.ErrorIs(t, err, wpd.ErrUnavailable)
		require.ErrorContains(t, err, key)
		time.Sleep(3 * time.Second)
		require.ErrorContains(t, reader.Ready(ctx), key)

		putBack()
		require.Equal(t, []string{"1"}, reader.get(t, "b"))
		time.Sleep(3 * time.Second)
		require.NoError(t, reader.Ready(ctx))
	})
}

func TestReadOnlyRebuildsLostIndex(t *testing.T) {
	withReader(t, func(t *testing.T, b *statelessBucket, writer, reader *instance) {
		b.putEach(writer, "a", 1, 5)
		require.NoError(t, writer.Close())
		indexes := b.mem.Keys(fragment.IndexPrefix(1))
		require.NotEmpty(t, indexes)
		for _, key := range indexes {
			b.lose(key)
		}
		require.Equal(t, entriesExcept(5), reader.get(t, "a"))
	})
}
