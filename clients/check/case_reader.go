//go:build unix

package main

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/faults"
)

// follow opens a follower from the first entry.
func (t *trial) follow(log object) object {
	return t.open(log, "read", fields{"from": "earliest", "follow": true})
}

func readRanges(t *trial) {
	data := numbered("entry", 300, 1000)
	stored, log := t.begin(data...)
	r := t.readAll(log, fields{"from": "earliest"})
	t.wantRead(r, data...)
	require.Equal(t, position{LogID: stored.ID(), NextLSN: 301}, t.positionOf(r))

	t.wantRead(t.readAll(log, fields{"from": "100", "to": "200"}), data[99:199]...)
	t.wantRead(t.readAll(log, fields{"from": "100", "to": "100"}))
	t.wantRead(t.readAll(log, fields{"from": "299", "to": "301", "follow": true}), data[298:]...)
	t.wantRead(t.readAll(log, fields{"from": "301"}))
	t.wantRefusal(t.readAll(log, fields{"from": decimal(highTerm)}).Error, "BEYOND_TAIL")

	// The position is that of the entries that the program has taken, not of those that the library has received.
	reader := t.open(log, "read", fields{"from": "earliest"})
	r = t.next(reader, 7)
	require.EqualValues(t, 8, t.positionOf(r).NextLSN)
	t.call(reader, "close", nil)
	t.wantRead(t.readAll(log, fields{"position": r.Position}), data[7:]...)

	r = t.readAll(log, fields{"from": "tail"})
	t.wantRead(r)
	t.store(stored, "new")
	t.wantRead(t.readAll(log, fields{"position": r.Position}), "new")
}

func readOwnAppends(t *trial) {
	stored, log := t.begin()
	writer := t.open(log, "writer", nil)
	for _, data := range numbered("entry", 5, 0) {
		follower := t.open(log, "read", fields{"from": "tail", "follow": true})
		ofPrefix := t.open(t.clients[0], "readPrefix", fields{"prefix": stored.Name(), "from": "tail", "follow": true})
		lsn := t.append(writer, data)[0].LSN
		t.wantRead(t.readAll(log, fields{"from": decimal(lsn)}), data)
		for _, reader := range []object{follower, ofPrefix} {
			t.wantRead(t.next(reader, 1), data)
			t.call(reader, "close", nil)
		}
	}
}

func readThroughCuts(t *trial) {
	data := numbered("entry", 2000, 1000)
	stored, log := t.begin(data...)
	t.cutAfter(500<<10, func() { t.wantRead(t.readAll(log, fields{"from": "earliest"}), data...) })
	t.cutAfter(500<<10, func() { t.wantRead(t.readAll(log, fields{"from": "2", "to": "1501", "follow": true}), data[1:1500]...) })

	// A follower from the tail must resume where that was, not at the new tail.
	follower := t.open(log, "read", fields{"from": "tail", "follow": true})
	t.send(follower, "next", fields{"count": 1})
	t.await("the follower's first entry", func() bool {
		t.store(stored, "probe") // nothing else tells when the follower has begun
		return t.driver.hasReplied()
	})
	first := t.receive()
	t.wantRead(first, "probe")
	t.block()
	t.store(stored, "missed")
	t.proxy.Unblock()
	r := t.next(follower, int(t.tail(stored)-first.Entries[0].LSN-1))
	for i, e := range r.Entries {
		require.Equal(t, first.Entries[0].LSN+wpd.LSN(i+1), e.LSN)
	}
	require.Equal(t, "missed", string(r.Entries[len(r.Entries)-1].Data))
}

func readTrimmedLog(t *trial) {
	stored, log := t.begin("a")
	follower := t.follow(log)
	t.next(follower, 1)
	t.block()
	t.store(stored, "b", "c", "d")
	require.NoError(t, stored.Trim(t.ctx, 4))
	t.awaitAllNodes(stored)
	t.proxy.Unblock()

	r := t.try(follower, "next", fields{"count": 1})
	require.EqualValues(t, 4, t.wantError(r.Error, "TrimmedError").FirstLSN)
	require.EqualValues(t, 4, t.wantError(t.readAll(log, fields{"from": "3"}).Error, "TrimmedError").FirstLSN)
	t.wantRead(t.readAll(log, fields{"from": "earliest"}), "d")

	// The guides build state in these two ways.
	t.wantError(t.readAll(log, fields{"from": "1"}).Error, "TrimmedError")
	noSnapshot := t.call(log, "readSnapshot", nil)
	t.wantError(t.readAll(log, fields{"position": noSnapshot.Position}).Error, "TrimmedError")
}

// awaitAllNodes waits until each node knows all that has happened to the log.
func (t *trial) awaitAllNodes(log *wpd.Log) {
	for _, node := range t.cluster.Nodes {
		client, err := wpd.Dial(t.ctx, node.GRPC)
		require.NoError(t, err)
		there, err := client.Log(t.ctx, log.Name())
		require.NoError(t, err)
		t.tail(there)
		require.NoError(t, client.Close())
	}
}

func readReplacedLog(t *trial) {
	old, log := t.begin("old")
	follower := t.follow(log)
	before := t.next(follower, 1)
	t.block()
	successor := t.replace(old, "new 1", "new 2")
	t.awaitAllNodes(successor)
	t.proxy.Unblock()
	r := t.try(follower, "next", fields{"count": 1})
	require.Empty(t, r.Entries)
	t.wantError(r.Error, "DeletedError")

	// The position of the old log must not give entries of the new one.
	log = t.openLog(t.clients[0], successor)
	r = t.readAll(log, fields{"position": before.Position})
	require.Empty(t, r.Entries)
	require.NotNil(t, r.Error)
	require.Contains(t, []string{"DeletedError", "ArgumentError"}, r.Error.Type, r.Error.Message)

	follower = t.follow(log)
	t.wantRead(t.next(follower, 2), "new 1", "new 2")
	t.send(follower, "next", fields{"count": 1})
	require.NoError(t, t.cluster.Client.Delete(t.ctx, successor.Name()))
	t.wantError(t.receive().Error, "DeletedError")
}

func readLargeValues(t *trial) {
	stored, err := t.cluster.Client.Create(t.ctx, t.prefix+"log", wpd.LogConfig{EntryBytesMax: 5 << 20})
	require.NoError(t, err)
	bigEntry := string(randomBytes(4<<20 + 1)) // above the size of a message that gRPC accepts by default
	value := randomBytes(6 << 20)
	t.store(stored, "before")
	lsn := t.storeValue(stored, value, []wpd.Header{{Key: "type", Value: []byte("video")}})
	require.Greater(t, lsn, wpd.LSN(2), "the value has no chunks")
	t.store(stored, bigEntry)
	log := t.openLog(t.connect(nil), stored)

	var r reply
	t.cutAfter(int64(len(bigEntry))+1<<20, func() { r = t.readAll(log, fields{"from": "earliest"}) })
	t.wantRead(r, "before", string(value), bigEntry)
	require.Equal(t, lsn, r.Entries[1].LSN)
	require.Contains(t, r.Entries[1].Headers, header("type", "video"))
}

func limitValueSize(t *trial) {
	stored, log := t.begin("before")
	value := randomBytes(1<<20 + 1)
	lsn := t.storeValue(stored, value, nil)
	r := t.readAll(log, fields{"from": "earliest", "maxValueBytes": len(value) - 1})
	t.wantData([]string{"before"}, dataOf(r.Entries))
	require.NotNil(t, r.Error, "the reader has skipped the value")
	require.True(t, r.Error.Refused, "want a refusal; got %s", r.Error)
	require.LessOrEqual(t, t.positionOf(r).NextLSN, lsn, "the position has passed the value")
}

func readDamagedLog(t *trial) {
	t.useOwnCluster(1)
	victim := randomBytes(1000)
	stored := t.create("log", "before")
	t.store(stored, string(victim))
	t.store(stored, "after")

	// The node stops, so that it forgets what it has cached.
	require.NoError(t, faults.EndNode(t.cluster.Nodes[0], syscall.SIGTERM))
	require.Equal(t, 1, t.damageObjects(victim), "the number of objects with the entry")
	require.NoError(t, t.cluster.Restart(t.ctx, 0))

	log := t.openLog(t.connect(nil), stored)
	r := t.readAll(log, fields{"from": "earliest"})
	t.wantError(r.Error, "DataLossError")
	t.wantData([]string{"before"}, dataOf(r.Entries))
	r = t.readAll(log, fields{"backward": true})
	t.wantError(r.Error, "DataLossError")
	t.wantData([]string{"after"}, dataOf(r.Entries))
}

// damageObjects changes a byte of data in each object of the bucket that has it, and returns their number.
func (t *trial) damageObjects(data []byte) (damaged int) {
	err := filepath.WalkDir(t.cluster.Objects, func(path string, file fs.DirEntry, err error) error {
		if err != nil || file.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		at := bytes.Index(content, data)
		if at < 0 {
			return nil
		}
		damaged++
		content[at] ^= 0xff
		if err := os.Remove(path); err != nil { // the file may be read-only
			return err
		}
		return os.WriteFile(path, content, 0o600)
	})
	require.NoError(t, err)
	return damaged
}

func readWithCursor(t *trial) {
	stored, log := t.begin("a", "b", "c", "d")
	billing := fields{"name": "billing"}
	reader := t.open(log, "read", fields{"cursor": "billing"})
	t.wantRead(t.next(reader, 2), "a", "b")
	t.call(log, "commitCursor", fields{"name": "billing", "reader": reader})
	t.wantCursor(stored, 3)
	require.EqualValues(t, 3, t.call(log, "getCursor", billing).NextLSN)

	// Reading commits nothing.
	t.wantRead(t.next(reader, 1), "c")
	t.call(reader, "close", nil)
	reader = t.open(log, "read", fields{"cursor": "billing", "follow": true})
	t.wantRead(t.next(reader, 1), "c")
	t.block()
	t.proxy.Unblock()
	t.wantRead(t.next(reader, 1), "d")
	t.call(log, "commitCursor", fields{"name": "billing", "reader": reader})
	t.wantCursor(stored, 5)

	// An operator moves the cursor back, and that fences its reader.
	_, err := stored.SetCursor(t.ctx, "billing", wpd.From(2))
	require.NoError(t, err)
	t.wantError(t.try(log, "commitCursor", fields{"name": "billing", "reader": reader}).Error, "FencedError")
	t.wantCursor(stored, 2)

	t.call(log, "deleteCursor", billing)
	_, err = stored.Cursor(t.ctx, "billing")
	require.ErrorIs(t, err, wpd.ErrNotFound)
	t.wantError(t.try(log, "getCursor", billing).Error, "NotFoundError")
}

func commitAsFencedReader(t *trial) {
	stored, log := t.begin("a", "b")
	fenced := t.open(log, "read", fields{"cursor": "billing"})
	t.next(fenced, 2)
	successor := t.open(log, "read", fields{"cursor": "billing"})
	t.next(successor, 1)

	for _, handle := range []object{log, t.openLog(t.connect(nil), stored)} {
		t.wantError(t.try(handle, "commitCursor", fields{"name": "billing", "reader": fenced}).Error, "FencedError")
	}
	t.call(log, "commitCursor", fields{"name": "billing", "reader": successor})
	t.wantCursor(stored, 2)
}

func (t *trial) wantCursor(log *wpd.Log, next wpd.LSN) {
	cursor, err := log.Cursor(t.ctx, "billing")
	require.NoError(t, err)
	require.Equal(t, next, cursor.Next, "the cursor's position")
}

func readGrownTopic(t *trial) {
	t.useOwnCluster(1)
	stored, err := t.cluster.Client.Create(t.ctx, "views", wpd.LogConfig{})
	require.NoError(t, err)
	t.store(stored, "a")
	client := t.connect(nil)
	log := t.openLog(client, stored)
	_, err = t.cluster.Admin.GrowTopic(t.ctx, "views", 2)
	require.NoError(t, err)

	t.wantRefusal(t.readAll(log, nil).Error, "INVALID")
	t.wantRead(t.readAll(log, fields{"strict": false}), "a")
	first, err := t.cluster.Client.Log(t.ctx, "views~0")
	require.NoError(t, err)
	t.wantRead(t.readAll(t.openLog(client, first), nil), "a")
}
