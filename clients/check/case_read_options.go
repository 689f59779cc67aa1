//go:build unix

package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// beginMixed is begin for a log whose LSNs are also taken by markers, aborted entries and the chunks of a large value.
// It returns what a reader gets. The last LSN has no entry.
func (t *trial) beginMixed() (*wpd.Log, object, []string) {
	stored, err := t.cluster.Client.Create(t.ctx, t.prefix+"log", wpd.LogConfig{EntryBytesMax: 16 << 10})
	require.NoError(t, err)
	other := t.create("other")
	transact := func(data string, otherTail wpd.LSN) error {
		entries := []wpd.Entry{{Data: []byte(data)}}
		parts := []wpd.Part{{Log: stored, Entries: entries}, {Log: other, Entries: entries, IfTail: otherTail}}
		_, err := t.cluster.Client.AppendAtomic(t.ctx, wpd.Atomic{Parts: parts})
		return err
	}
	value := randomBytes(100 << 10)

	t.store(stored, "a", "b")
	require.NoError(t, transact("committed", 0))
	require.ErrorAs(t, transact("aborted", 99), new(*wpd.TailError))
	t.storeValue(stored, value, nil)
	t.store(stored, "c")
	require.NoError(t, transact("last", 0))
	return stored, t.openLog(t.connect(nil), stored), []string{"a", "b", "committed", string(value), "c", "last"}
}

func reversed(data []string) []string {
	data = slices.Clone(data)
	slices.Reverse(data)
	return data
}

func readLast(t *trial) {
	stored, log, data := t.beginMixed()
	for n := range len(data) + 2 {
		t.wantRead(t.readAll(log, fields{"last": n}), data[max(len(data)-n, 0):]...)
	}
	t.wantRead(t.readAll(log, fields{"last": 4, "limit": 2}), data[2:4]...)
	t.wantRead(t.readAll(log, fields{"last": 2, "cursor": "new"}), "c", "last")

	// After a broken connection, the follower must not count back from the new tail.
	follower := t.open(log, "read", fields{"last": 3, "follow": true})
	t.wantRead(t.next(follower, 3), data[3:]...)
	t.block()
	live := numbered("live", 5, 0)
	t.store(stored, live...)
	t.proxy.Unblock()
	t.wantRead(t.next(follower, len(live)), live...)
}

func readBackward(t *trial) {
	stored, log, data := t.beginMixed()
	whole := t.readAll(log, fields{"backward": true})
	t.wantRead(whole, reversed(data)...)

	// A page goes on before the oldest entry so far, or at the position.
	for i, e := range whole.Entries {
		older := reversed(data)[i+1:]
		t.wantRead(t.readAll(log, fields{"backward": true, "from": decimal(e.LSN), "limit": 2}), older[:min(len(older), 2)]...)
		reader := t.open(log, "read", fields{"backward": true})
		taken := t.next(reader, i+1)
		t.call(reader, "close", nil)
		t.wantRead(t.readAll(log, fields{"backward": true, "position": taken.Position}), older...)
	}
	t.wantRead(t.readAll(log, fields{"backward": true, "where": "size == 1", "limit": 2}), "c", "b")

	fork, err := stored.Fork(t.ctx, t.prefix+"fork", wpd.ForkOptions{})
	require.NoError(t, err)
	t.store(fork, "own")
	t.wantRead(t.readAll(t.openLog(t.clients[0], fork), fields{"backward": true}), reversed(append(data, "own"))...)

	require.NoError(t, stored.Trim(t.ctx, 2))
	t.awaitAllNodes(stored)
	t.wantRead(t.readAll(log, fields{"backward": true}), reversed(data[1:])...)
	t.wantRead(t.readAll(t.openLog(t.clients[0], t.create("empty")), fields{"backward": true}))
}

func readBackwardThroughCuts(t *trial) {
	data := numbered("entry", 2000, 1000)
	_, log := t.begin(data...)
	t.cutAfter(500<<10, func() { t.wantRead(t.readAll(log, fields{"backward": true, "limit": 1500}), reversed(data[500:])...) })
}

// storeApart appends entries in different milliseconds, and returns those.
func (t *trial) storeApart(log *wpd.Log, data ...string) (times []int64) {
	for _, d := range data {
		t.store(log, d)
		stored := time.Now().UnixMilli()
		t.await("the next millisecond", func() bool { return time.Now().UnixMilli() > stored })
	}
	for _, e := range t.entries(log) {
		times = append(times, e.Time.UnixMilli())
	}
	return times
}

func readByTime(t *trial) {
	stored, log := t.begin()
	times := t.storeApart(stored, "a", "b", "c")
	t.wantRead(t.readAll(log, fields{"fromTimeMs": times[1]}), "b", "c")
	t.wantRead(t.readAll(log, fields{"untilMs": times[1]}), "a")
	t.wantRead(t.readAll(log, fields{"fromTimeMs": times[1], "untilMs": times[2], "follow": true}), "b")
	t.wantRead(t.readAll(log, fields{"fromTimeMs": times[2], "backward": true}), "b", "a")
	t.wantRead(t.readAll(log, fields{"untilMs": time.Now().UnixMilli() + 200, "follow": true}), "a", "b", "c")

	// To a node, the time 0 means that there is none.
	t.wantRead(t.readAll(log, fields{"untilMs": 0}))
	t.wantRead(t.readAll(log, fields{"fromTimeMs": 0}), "a", "b", "c")

	// A follower from a future time skips what is appended before it, also after it has resumed at an LSN.
	follower := t.open(log, "read", fields{"fromTimeMs": times[2] + hourMs, "to": "6", "follow": true})
	t.send(follower, "next", fields{"count": 1})
	t.store(stored, "early")
	t.block()
	t.store(stored, "early too")
	t.proxy.Unblock()
	t.wantRead(t.receive())
}

func readWithLimitAndFilter(t *trial) {
	var data, even []string
	for i := range 2000 {
		data = append(data, padded(fmt.Sprintf(`{"n":%d,"even":%t}`, i, i%2 == 0), 1000))
		if i%2 == 0 {
			even = append(even, data[i])
		}
	}
	stored, log := t.begin(data...)
	t.cutAfter(300<<10, func() { t.wantRead(t.readAll(log, fields{"limit": 1500, "follow": true}), data[:1500]...) })
	t.cutAfter(300<<10, func() { t.wantRead(t.readAll(log, fields{"where": "json.even", "limit": 900}), even[:900]...) })

	// A position passes the entries that do not match.
	r := t.readAll(log, fields{"where": "json.n == 7"})
	t.wantRead(r, data[7])
	require.EqualValues(t, len(data)+1, t.positionOf(r).NextLSN)
	r = t.readAll(log, fields{"limit": 7})
	t.wantRead(t.readAll(log, fields{"position": r.Position, "limit": 1}), data[7])
	t.wantRefusal(t.readAll(log, fields{"where": "json.n =="}).Error, "INVALID")

	value := randomBytes(1<<20 + 1)
	t.storeValue(stored, value, []wpd.Header{{Key: "type", Value: []byte("video")}})
	t.wantRead(t.readAll(log, fields{"where": `headers["type"] == "video"`}), string(value))
}

func signalCaughtUp(t *trial) {
	stored, log, data := t.beginMixed()
	once := []int{len(data)}
	require.Equal(t, once, t.succeeded(t.readAll(log, fields{"onCaughtUp": true})).CaughtUpAfter)
	require.Equal(t, []int{3}, t.succeeded(t.readAll(log, fields{"onCaughtUp": true, "where": "size == 1"})).CaughtUpAfter)
	require.Equal(t, []int{0}, t.succeeded(t.readAll(log, fields{"onCaughtUp": true, "from": "tail"})).CaughtUpAfter)
	require.Empty(t, t.succeeded(t.readAll(log, fields{"onCaughtUp": true, "limit": 2})).CaughtUpAfter)
	empty := t.openLog(t.clients[0], t.create("empty"))
	require.Equal(t, []int{0}, t.succeeded(t.readAll(empty, fields{"onCaughtUp": true})).CaughtUpAfter)

	// The signal comes after the program has processed the last entry, and not again after a broken connection.
	follower := t.open(log, "read", fields{"onCaughtUp": true, "follow": true})
	require.Empty(t, t.next(follower, len(data)).CaughtUpAfter)
	for range 2 {
		t.store(stored, "live")
		require.Equal(t, once, t.next(follower, 1).CaughtUpAfter)
		t.block()
		t.proxy.Unblock()
		t.call(log, "tail", nil)
	}
}
