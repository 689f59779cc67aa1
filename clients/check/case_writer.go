//go:build unix

package main

import (
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// highTerm fits neither into 32 bits nor into a float.
const highTerm uint64 = 1<<60 + 1

// appendAllKinds checks each kind of entry both ways: as the Go client reads it, and as the library does.
func appendAllKinds(t *trial) {
	const binary = "\x00\xff\xfe\n"
	stored, log := t.begin()
	headers := [][2]string{header("größe", binary), header("tag", "1"), header("tag", "")}
	large := randomBytes(900 << 10)
	t.allStored(t.try(t.open(log, "writer", nil), "append", fields{"entries": []fields{
		{"data": []byte(binary)},
		{"data": []byte{}},
		{"data": []byte("keyed"), "key": []byte(binary), "headers": headers},
		{"data": []byte("empty key"), "key": []byte{}},
		{"data": large},
	}}))
	data := []string{binary, "", "keyed", "empty key", string(large)}
	keys := [][]byte{nil, nil, []byte(binary), {}, nil}
	t.wantStored(stored, data...)

	r := t.readAll(log, fields{"from": "earliest", "linearizable": true})
	t.wantRead(r, data...)
	entries := t.entries(stored)
	for i, e := range entries {
		key, hasKey := e.Key()
		require.Equal(t, keys[i] != nil, hasKey, "whether entry %d is stored with a key", i)
		require.Equal(t, string(keys[i]), string(key))
		require.Equal(t, keys[i], r.Entries[i].Key, "the key of entry %d", i)
		require.Equal(t, e.LSN, r.Entries[i].LSN)
		require.InDelta(t, e.Time.UnixMilli(), r.Entries[i].TimeMs, 1)
	}
	var storedHeaders [][2]string
	for _, h := range entries[2].Headers[1:] { // the first is the key
		storedHeaders = append(storedHeaders, header(h.Key, string(h.Value)))
	}
	require.Equal(t, headers, storedHeaders)
	require.Equal(t, headers, r.Entries[2].Headers)
	require.Empty(t, r.Entries[0].Headers)
}

func appendPipelined(t *trial) {
	stored, log := t.begin()
	writer := t.open(log, "writer", nil)
	// A batch has at most 1,000 entries and 1 MiB.
	data := slices.Concat(numbered("small", 2500, 0), numbered("large", 8, 400<<10))
	t.wantOutcomes(stored, data, t.append(writer, data...))

	for _, op := range []string{"flush", "close"} {
		more := numbered(op, 500, 100)
		t.call(writer, "append", fields{"entries": entriesOf(more...), "wait": false})
		t.call(writer, op, nil)
		data = append(data, more...)
		require.EqualValues(t, len(data)+1, t.tail(stored), "the tail after %s", op)
	}
	require.NotNil(t, t.appendError(writer, "late"), "a closed writer has taken an entry")
	t.wantStored(stored, data...)
}

// appendWithLostAnswers has another writer append in between, so that the library cannot guess the LSNs.
func appendWithLostAnswers(t *trial) {
	stored, log := t.begin()
	writer := t.open(log, "writer", nil)
	data := []string{"first"}
	results := t.append(writer, data...)

	more := numbered("batched", 1100, 0)
	// More than one batch must be stored without an answer, or the writer does not pipeline.
	t.loseAnswer(stored, t.tail(stored)+1001, writer, "append", fields{"entries": entriesOf(more...)})
	t.store(stored, "between")
	t.proxy.Unblock()
	data = append(data, more...)
	results = append(results, t.allStored(t.receive())...)

	more = numbered("cut", 1500, 1000)
	t.cutAfter(700<<10, func() { results = append(results, t.append(writer, more...)...) })
	data = append(data, more...)

	// Entries that come singly make more batches than the log remembers the LSNs of.
	more = numbered("single", 150, 0)
	tail := t.tail(stored)
	t.proxy.Mute()
	for _, d := range more {
		t.call(writer, "append", fields{"entries": entriesOf(d), "wait": false})
	}
	t.await("an entry without an answer", func() bool { return t.tail(stored) > tail })
	t.block()
	t.proxy.Unblock()
	t.call(writer, "flush", nil)
	for i := range more {
		results = append(results, result{LSN: tail + wpd.LSN(i)})
	}
	t.wantOutcomes(stored, append(data, more...), results)
}

// refusedIndex is the place of the entry that appendAroundRefusal has refused. Batches are in flight before and after it.
const refusedIndex = 1200

// appendAroundRefusal requires that the entries before a refused one are stored. It returns the results of those after it.
func (t *trial) appendAroundRefusal(options fields) (stored *wpd.Log, writer object, later []result) {
	const entryBytesMax = 16 << 10
	stored, err := t.cluster.Client.Create(t.ctx, t.prefix+"log", wpd.LogConfig{EntryBytesMax: entryBytesMax})
	require.NoError(t, err)
	writer = t.open(t.openLog(t.connect(nil), stored), "writer", options)
	data := numbered("entry", 2*refusedIndex, 1000)
	data[refusedIndex] = strings.Repeat("x", entryBytesMax+1)

	results := t.call(writer, "append", fields{"entries": entriesOf(data...)}).Results
	t.wantOutcomes(stored, data, results)
	t.allStored(reply{Results: results[:refusedIndex]})
	t.wantRefusal(results[refusedIndex].Error, "LIMIT")
	return stored, writer, results[refusedIndex+1:]
}

func stopAtRefusedEntry(t *trial) {
	stored, writer, later := t.appendAroundRefusal(fields{"stopOnError": true})
	for _, r := range later {
		t.wantRefusal(r.Error, "STOPPED")
	}
	t.wantRefusal(t.appendError(writer, "late"), "STOPPED")
	t.abandon(writer)
	require.EqualValues(t, refusedIndex+1, t.tail(stored))
}

func resumeAfterRefusedEntry(t *trial) {
	stored, err := t.cluster.Client.Create(t.ctx, t.prefix+"log", wpd.LogConfig{EntryBytesMax: 1 << 10})
	require.NoError(t, err)
	log := t.openLog(t.connect(nil), stored)
	oversized := padded("B", 2<<10)
	importRows := func(options fields, rows ...string) []result {
		writer, opened := t.tryOpen(log, "writer", options)
		defer t.abandon(writer)
		rest := rows[t.succeeded(opened).Stored:]
		return t.call(writer, "append", fields{"entries": entriesOf(rest...)}).Results
	}

	results := importRows(fields{"producer": "import"}, "a", oversized, "c", "d")
	t.wantRefusal(results[1].Error, "LIMIT")
	t.wantRefusal(results[2].Error, "STOPPED")
	importRows(fields{"producer": "import"}, "a", "b", "c", "d")
	t.wantStored(stored, "a", "b", "c", "d")

	importRows(fields{"producer": "other", "stopOnError": false}, oversized, "e")
	t.wantStored(stored, "a", "b", "c", "d", "e")
}

func appendRefusedEntry(t *trial) {
	stored, writer, later := t.appendAroundRefusal(nil)
	t.allStored(reply{Results: later})

	// An entry that fits into no message must fail, and not be sent again for ever.
	tail := t.tail(stored)
	failure := t.appendError(writer, strings.Repeat("x", 2<<20))
	t.abandon(writer)
	require.NotNil(t, failure)
	require.True(t, failure.Refused || failure.Type == "ArgumentError", "want a refusal or an ArgumentError; got %s", failure)
	require.Equal(t, tail, t.tail(stored))
}

func appendAsProducer(t *trial) {
	stored, log := t.begin()
	first := t.open(log, "writer", fields{"producer": "importer"})
	other := t.open(log, "writer", fields{"producer": "other"})
	unnamed := []object{t.open(log, "writer", nil), t.open(log, "writer", nil)}
	t.append(first, "a", "b")

	second, r := t.tryOpen(log, "writer", fields{"producer": "importer"})
	require.EqualValues(t, 2, t.succeeded(r).Stored)
	t.append(second, "c")
	t.wantRefusal(t.wantError(t.appendError(first, "fenced"), "FencedError"), "FENCED")
	t.abandon(first)
	t.append(other, "d")
	t.append(unnamed[0], "e")
	t.append(unnamed[1], "f")
	t.append(unnamed[0], "g")

	t.wantStored(stored, "a", "b", "c", "d", "e", "f", "g")
	producer, err := stored.Producer(t.ctx, "importer")
	require.NoError(t, err)
	require.EqualValues(t, 3, producer.Last)

	// A log has room for only 1,024 names, so a writer without a name must leave none behind.
	t.call(unnamed[0], "close", nil)
	t.call(unnamed[1], "close", nil)
	require.Equal(t, []string{"importer", "other"}, t.producerNames(stored))
}

func appendWithTerms(t *trial) {
	stored, log := t.begin()
	ordinary := t.open(log, "writer", nil)
	t.append(ordinary, "a")
	old := t.open(log, "writer", fields{"term": decimal(highTerm)})
	t.append(old, "b")
	t.wantError(t.appendError(ordinary, "fenced"), "FencedError")
	t.abandon(ordinary)

	successor := t.open(log, "writer", fields{"term": decimal(highTerm + 1), "producer": "primary"})
	t.wantError(t.try(old, "ended", nil).Error, "FencedError") // it learns that without an append
	t.wantError(t.appendError(old, "fenced"), "FencedError")
	t.abandon(old)
	t.wantError(t.writerError(log, fields{"term": decimal(highTerm)}), "FencedError")
	t.wantError(t.writerError(log, nil), "FencedError")
	t.wantError(t.try(log, "appendIf", fields{"expectedTail": "3", "entries": entriesOf("fenced")}).Error, "FencedError")

	// A writer resumes after a broken connection. If it took the log anew, it could fence a successor of the same term.
	generation := t.info(stored).Generation
	t.block()
	t.proxy.Unblock()
	t.append(successor, "c")
	require.Equal(t, generation, t.info(stored).Generation, "the log's generation")
	t.wantStored(stored, "a", "b", "c")
}

// fenceAfterLostAnswers requires that stored entries are not reported as refused, although the writer ends as fenced.
func fenceAfterLostAnswers(t *trial) {
	stored, log := t.begin()
	writer := t.open(log, "writer", fields{"term": "1"})
	t.append(writer, "first")
	data := numbered("unanswered", 20, 0)
	t.loseAnswer(stored, 22, writer, "append", fields{"entries": entriesOf(data...)})
	t.takeOver(stored, 2)
	t.proxy.Unblock()

	t.wantOutcomes(stored, data, t.succeeded(t.receive()).Results)
	t.wantError(t.appendError(writer, "fenced"), "FencedError")
	t.abandon(writer)
	require.EqualValues(t, 22, t.tail(stored))
}

func appendToReplacedLog(t *trial) {
	old, log := t.begin()
	writer := t.open(log, "writer", nil)
	t.append(writer, "first")
	t.block()
	successor := t.replace(old)
	t.proxy.Unblock()

	// The writer may send this entry on its broken stream, and then cannot know its outcome.
	failure := t.appendError(writer, "second")
	require.NotNil(t, failure)
	require.Contains(t, []string{"DeletedError", "UnknownOutcomeError"}, failure.Type, failure.Message)
	t.wantError(t.appendError(writer, "third"), "DeletedError")
	t.abandon(writer)
	t.wantStored(successor)
}
