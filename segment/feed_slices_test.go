package segment

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// subscribed is a writer with one feed, whose follower has subscribed to log 1. The feed blocks until a frame is taken.
type subscribed struct {
	*testing.T
	store    *store
	writer   *Writer
	appender *appender
	start    [][]byte // the feed's frames before the first fragment
	frames   chan []byte
}

func inSubscribed(t *testing.T, test func(x *subscribed)) {
	bubble.Test(t, func(t *testing.T) {
		x := &subscribed{T: t, store: newStore(), frames: make(chan []byte)}
		x.writer = create(t, x.store, Options{})
		defer x.writer.Close(context.Background())
		x.appender = newAppender(t, x.writer)
		var registry FeedRegistry
		ctx := t.Context()
		subscription, done := registry.Open("n2", testChain.Epoch)
		defer done()
		require.NoError(t, registry.Set("n2", testChain.Epoch, []uint64{1}))
		go x.writer.Feed(ctx, subscription, func(frame []byte) error { //nolint:errcheck // it ends with the test
			select {
			case x.frames <- frame:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		x.start = x.drain()
		test(x)
	})
}

func (x *subscribed) append(log fragment.LogID, size int) (n uint64) {
	ack, n := x.appender.add(log, size)
	require.NoError(x, ack.wait())
	return n
}

// drain returns the frames that the feed has by now.
func (x *subscribed) drain() (all [][]byte) {
	for {
		synctest.Wait()
		select {
		case frame := <-x.frames:
			all = append(all, frame)
		default:
			return all
		}
	}
}

// follow gives frames to a new follower, and returns its first error.
func (x *subscribed) follow(o FollowerOptions, frames ...[]byte) (*Follower, error) {
	f := NewFollower(testChain, nil, o)
	f.Begin(time.Now())
	for _, frame := range slices.Concat(x.start, frames) {
		if _, err := f.Take(frame, time.Now()); err != nil {
			return f, err
		}
	}
	return f, nil
}

func TestFeedCarriesSubscribedSlices(t *testing.T) {
	inSubscribed(t, func(x *subscribed) {
		hang := x.store.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
		ack, small := x.appender.add(1, 100)
		require.Empty(x, x.drain(), "nothing is sent before it is durable")
		require.Equal(x, 1, hang.Hits())
		hang.Release()
		require.NoError(x, ack.wait())
		large := x.append(1, 2*feedSliceBytesMax)
		other := x.append(2, 100)

		cache := NewCache(1 << 20)
		_, err := x.follow(FollowerOptions{Cache: cache, Durable: func([]fragment.End) {
			require.NotNil(x, cache.Slice(testChain.Epoch, small, 1), "the slice is cached before a reader wakes")
		}}, x.drain()...)
		require.NoError(x, err)
		require.Equal(x, x.appender.sent[1][:1], cache.Slice(testChain.Epoch, small, 1))
		require.Nil(x, cache.Slice(testChain.Epoch, large, 1))
		require.Nil(x, cache.Slice(testChain.Epoch, other, 2))
	})
}

func TestFeedSlicesAreVerified(t *testing.T) {
	inSubscribed(t, func(x *subscribed) {
		first := x.append(1, 100)
		x.append(1, 100)
		all := x.drain()
		require.Len(x, all, 4)
		carried, directory := all[0], all[1]
		refused := func(what string, frames ...[]byte) {
			cache := NewCache(1 << 20)
			f, err := x.follow(FollowerOptions{Cache: cache}, frames...)
			require.Error(x, err, what)
			require.Less(x, f.Durable(), first, what)
			require.Nil(x, cache.Slice(testChain.Epoch, first, 1), what)
		}
		length := x.appender.sent[1][0].Len()
		for at := len(carried) - length - 1; at < len(carried); at++ {
			flipped := bytes.Clone(carried)
			flipped[at] ^= 1
			refused("a flipped bit", flipped, directory)
			refused("cut off", carried[:at], directory)
		}
		refused("the slice of another fragment", all[2], directory)
		refused("no fragment between two", carried, carried)
	})
}

func TestStuckFeedGetsNoSlices(t *testing.T) {
	inSubscribed(t, func(x *subscribed) {
		const fragments = 4 * slicesQueueMax
		for range fragments {
			x.append(1, feedSliceBytesMax-1000)
		}
		behind := x.drain()
		require.Less(x, len(bytes.Join(behind, nil)), 1<<20)

		last := x.append(1, 100)
		cache := NewCache(1 << 20)
		f, err := x.follow(FollowerOptions{Cache: cache}, slices.Concat(behind, x.drain())...)
		require.NoError(x, err)
		require.Equal(x, last, f.Durable(), "every fragment is still announced")
		require.Nil(x, cache.Slice(testChain.Epoch, last-1, 1))
		require.NotNil(x, cache.Slice(testChain.Epoch, last, 1), "a follower that has caught up gets slices again")
	})
}
