//go:build unix

package main

import (
	"io"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// producerNamesMax is how many named producers a log has room for, by default.
const producerNamesMax = 1024

func (t *trial) producerNames(log *wpd.Log) (names []string) {
	for producer, err := range log.Producers(t.ctx) {
		require.NoError(t, err)
		names = append(names, producer.Name)
	}
	return names
}

// appendOften makes each call after the one before has ended, so that none can share another's writer by chance.
func appendOften(t *trial) {
	t.useGuardedNode()
	stored := t.create("log")
	client := t.connect(fields{"token": t.createToken("app", "append")})
	data := numbered("entry", producerNamesMax+6, 0)
	var results []result
	for some := range slices.Chunk(data, 10) {
		log := t.openLog(client, stored)
		for _, d := range some {
			results = append(results, t.append(log, d)...)
		}
	}
	t.wantOutcomes(stored, data, results)
	require.Empty(t, t.producerNames(stored))
}

func appendAndCrash(t *trial) {
	stored := t.create("log")
	t.crashAfter(func() {
		log := t.openLog(t.connect(nil), stored)
		t.append(log, "a")
		t.append(t.open(log, "writer", nil), "b")
	})
	require.Empty(t, t.producerNames(stored))
	log := t.openLog(t.connect(nil), stored)
	t.append(log, "c")
	t.append(t.open(log, "writer", fields{"term": "1"}), "d")
	require.Empty(t, t.producerNames(stored))
	t.wantStored(stored, "a", "b", "c", "d")
}

func appendThroughFailures(t *trial) {
	stored, err := t.cluster.Client.Create(t.ctx, t.prefix+"log", wpd.LogConfig{EntryBytesMax: 1 << 10})
	require.NoError(t, err)
	log := t.openLog(t.connect(nil), stored)
	data := []string{"a", padded("oversized", 2<<10), "b"}
	results := t.call(log, "append", fields{"entries": entriesOf(data...)}).Results
	t.wantOutcomes(stored, data, results)
	t.wantRefusal(results[1].Error, "LIMIT")

	// A fence fails the appends only while it lasts.
	t.takeOver(stored, 1)
	t.wantError(t.appendError(log, "fenced"), "FencedError")
	require.NoError(t, stored.ReleaseExclusive(t.ctx))
	t.append(log, "c")

	cut := numbered("cut", 20, 1000)
	t.cutAfter(10<<10, func() { t.append(log, cut...) })
	t.wantStored(stored, slices.Concat([]string{"a", "b", "c"}, cut)...)
}

func appendTombstones(t *trial) {
	stored, log := t.begin()
	key := []byte("plum")
	tombstone := fields{"key": key, "tombstone": true, "headers": [][2]string{header("why", "sold")}}
	t.allStored(t.try(log, "append", fields{"entries": []fields{{"key": key, "data": []byte{}}, tombstone}}))
	t.allStored(t.try(t.open(log, "writer", nil), "append", fields{"entries": []fields{tombstone}}))
	t.call(log, "appendIf", fields{"expectedTail": "4", "entries": []fields{tombstone}})
	t.call(t.clients[0], "appendAtomic", fields{"parts": []fields{{"log": log, "entries": []fields{tombstone}}}})

	read := t.succeeded(t.readAll(log, nil)).Entries
	require.Len(t, read, 5)
	for i, e := range t.entries(stored) {
		require.Equal(t, i > 0, e.IsTombstone(), "whether entry %d is stored as a tombstone", i)
		require.Equal(t, i > 0, read[i].Tombstone, "whether entry %d is read as a tombstone", i)
		require.Equal(t, key, read[i].Key)
	}
	require.Contains(t, read[1].Headers, header("why", "sold"))
	require.True(t, t.succeeded(t.drain(t.tryOpen(t.clients[0], "readPrefix", fields{"prefix": t.prefix}))).Entries[1].Tombstone)
}

// values returns the log's entries, with the large values joined.
func (t *trial) values(log *wpd.Log) (data []string) {
	for e, err := range log.Read(t.ctx, wpd.Earliest, wpd.LargeValues()) {
		require.NoError(t, err)
		value, err := log.OpenValue(t.ctx, e.LSN)
		require.NoError(t, err)
		whole, err := io.ReadAll(value)
		require.NoError(t, err)
		require.NoError(t, value.Close())
		data = append(data, string(whole))
	}
	return data
}

func appendLargeValues(t *trial) {
	stored, log := t.begin()
	chunks := [][]byte{[]byte("head"), {}, randomBytes(1<<20 + 1), []byte("tail")}
	large := string(slices.Concat(chunks...))
	video := header("type", "video")
	lsn := t.call(log, "appendValue", fields{"chunks": chunks, "headers": [][2]string{video}}).LSN
	require.Equal(t, t.tail(stored)-1, lsn)
	require.Contains(t, t.succeeded(t.readAll(log, nil)).Entries[0].Headers, video)
	t.call(log, "appendValue", fields{"chunks": [][]byte{[]byte("small")}})
	t.call(log, "appendValue", fields{"chunks": [][]byte{}})
	require.NotNil(t, t.try(log, "appendValue", fields{"chunks": chunks, "fail": true}).Error, "the source has failed")
	want := []string{large, "small", ""}
	t.wantData(want, t.values(stored))

	// The source can be read only once, so a library may give up. It must say truly whether the value is stored.
	t.call(log, "tail", nil) // the rest of the failed upload has then passed
	var r reply
	t.cutAfter(512<<10, func() { r = t.try(log, "appendValue", fields{"chunks": chunks}) })
	if r.Error == nil {
		want = append(want, large)
	} else {
		require.Contains(t, []string{"UnavailableError", "UnknownOutcomeError"}, r.Error.Type, r.Error.Message)
	}

	primary := t.open(log, "writer", fields{"term": "1"})
	t.call(log, "appendValue", fields{"chunks": chunks, "writer": primary})
	t.append(primary, "after")
	t.wantError(t.try(log, "appendValue", fields{"chunks": chunks}).Error, "FencedError")
	t.takeOver(stored, 2)
	t.wantError(t.try(log, "appendValue", fields{"chunks": chunks, "writer": primary}).Error, "FencedError")
	t.abandon(primary)
	t.wantData(append(want, large, "after"), t.values(stored))
}

func confirmAndTrim(t *trial) {
	stored, log := t.begin()
	named := t.open(log, "writer", fields{"producer": "importer"})
	t.call(named, "confirm", nil)
	successor := t.open(log, "writer", fields{"producer": "importer"})
	t.wantError(t.try(named, "confirm", nil).Error, "FencedError")
	t.abandon(named)
	t.call(successor, "close", nil)

	ordinary := t.open(log, "writer", nil)
	t.append(ordinary, "a")
	t.call(ordinary, "confirm", nil)
	require.NotNil(t, t.try(ordinary, "trim", fields{"beforeLsn": "2"}).Error, "only an exclusive writer has a fenced trim")
	primary := t.open(log, "writer", fields{"term": "1"})
	t.wantError(t.try(ordinary, "confirm", nil).Error, "FencedError")
	t.abandon(ordinary)

	t.append(primary, "b", "c")
	t.call(primary, "confirm", nil)
	t.call(primary, "trim", fields{"beforeLsn": "2"})
	t.wantRefusal(t.try(primary, "trim", fields{"beforeLsn": "99"}).Error, "BEYOND_TAIL")
	t.takeOver(stored, 2)
	t.wantError(t.try(primary, "trim", fields{"beforeLsn": "3"}).Error, "FencedError")
	t.wantError(t.try(primary, "confirm", nil).Error, "FencedError")
	t.abandon(primary)
	t.wantStored(stored, "b", "c")
}
