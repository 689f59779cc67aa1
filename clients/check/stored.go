//go:build unix

package main

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// This file prepares logs and checks them, with the Go client.

// numbered returns the data of entries that differ from each other, and have at least this size.
func numbered(label string, count, size int) []string {
	data := make([]string, count)
	for i := range data {
		data[i] = padded(fmt.Sprint(label, i), size)
	}
	return data
}

func padded(text string, size int) string { return text + strings.Repeat(" ", max(size-len(text), 0)) }

func randomBytes(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.Read(data) // it never fails
	return data
}

// create creates a log with these entries.
func (t *trial) create(name string, data ...string) *wpd.Log {
	log, err := t.cluster.Client.Create(t.ctx, t.prefix+name, wpd.LogConfig{})
	require.NoError(t, err)
	t.store(log, data...)
	return log
}

// find opens a log that the library has created.
func (t *trial) find(name string) *wpd.Log {
	log, err := t.cluster.Client.Log(t.ctx, t.prefix+name)
	require.NoError(t, err)
	return log
}

// begin creates a log with these entries, and opens it with a new client of the library.
func (t *trial) begin(data ...string) (*wpd.Log, object) {
	stored := t.create("log", data...)
	return stored, t.openLog(t.connect(nil), stored)
}

func (t *trial) openLog(client object, log *wpd.Log) object {
	return t.open(client, "openLog", fields{"name": log.Name()})
}

// replace deletes a log, and creates one of the same name with these entries.
func (t *trial) replace(log *wpd.Log, data ...string) *wpd.Log {
	require.NoError(t, t.cluster.Client.Delete(t.ctx, log.Name()))
	return t.create(strings.TrimPrefix(log.Name(), t.prefix), data...)
}

// store appends entries to a log.
func (t *trial) store(log *wpd.Log, data ...string) {
	entries := make([]wpd.Entry, len(data))
	for i, d := range data {
		entries[i].Data = []byte(d)
	}
	t.storeEntries(log, entries...)
}

func (t *trial) storeEntries(log *wpd.Log, entries ...wpd.Entry) {
	if len(entries) == 0 {
		return
	}
	w, err := log.Writer(t.ctx, wpd.StopOnError())
	require.NoError(t, err)
	var last *wpd.Pending
	for _, e := range entries {
		last = w.AppendAsync(t.ctx, e)
	}
	_, err = last.Wait(t.ctx)
	require.NoError(t, err)
	require.NoError(t, w.Close())
}

// storeValue appends a large value, and returns its LSN.
func (t *trial) storeValue(log *wpd.Log, value []byte, headers []wpd.Header) wpd.LSN {
	w, err := log.Writer(t.ctx)
	require.NoError(t, err)
	lsn, err := w.AppendValue(t.ctx, bytes.NewReader(value), headers)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return lsn
}

// takeOver fences the log's writers with this term.
func (t *trial) takeOver(log *wpd.Log, term uint64) {
	w, err := log.Writer(t.ctx, wpd.ExclusiveAt64(term))
	require.NoError(t, err)
	require.NoError(t, w.Close())
}

func (t *trial) tail(log *wpd.Log) wpd.LSN {
	tail, err := log.Tail(t.ctx, wpd.Linearizable())
	require.NoError(t, err)
	return tail
}

func (t *trial) info(log *wpd.Log) wpd.LogInfo {
	t.tail(log) // the node then knows all that was acknowledged
	info, err := log.Info(t.ctx)
	require.NoError(t, err)
	return info
}

func (t *trial) entries(log *wpd.Log) []wpd.Entry {
	var all []wpd.Entry
	for e, err := range log.Read(t.ctx, wpd.Earliest, wpd.Linearizable()) {
		require.NoError(t, err)
		all = append(all, e)
	}
	return all
}

// wantStored requires that the log has exactly these entries.
func (t *trial) wantStored(log *wpd.Log, want ...string) {
	var got []string
	for _, e := range t.entries(log) {
		got = append(got, string(e.Data))
	}
	t.wantData(want, got)
}

// wantRead requires that a read has succeeded with exactly these entries.
func (t *trial) wantRead(r reply, want ...string) { t.wantData(want, dataOf(t.succeeded(r).Entries)) }

// wantData reports only the first difference, because the lists can have megabytes.
func (t *trial) wantData(want, got []string) {
	for i := range min(len(want), len(got)) {
		require.True(t, want[i] == got[i], "entry %d is %.40q, of %d bytes; want %.40q, of %d", i, got[i], len(got[i]), want[i], len(want[i]))
	}
	require.Equal(t, len(want), len(got), "the number of entries")
}

// wantOutcomes requires that each result is true of its entry: an acknowledged entry is stored once, at its LSN and in the order
// of the calls, a refused one is not stored, and any other at most once.
func (t *trial) wantOutcomes(log *wpd.Log, data []string, results []result) {
	require.Equal(t, len(data), len(results), "the number of results")
	storedAt := make(map[string][]wpd.LSN)
	for _, e := range t.entries(log) {
		storedAt[string(e.Data)] = append(storedAt[string(e.Data)], e.LSN)
	}
	var previous wpd.LSN
	for i, r := range results {
		lsns := storedAt[data[i]]
		switch {
		case r.Error == nil:
			require.Equal(t, []wpd.LSN{r.LSN}, lsns, "the LSNs of entry %d", i)
			require.Greater(t, r.LSN, previous, "the LSN of entry %d", i)
			previous = r.LSN
		case r.Error.Type == "UnknownOutcomeError":
			require.LessOrEqual(t, len(lsns), 1, "how often entry %d is stored", i)
		default:
			require.Empty(t, lsns, "entry %d is stored, although it got %s", i, r.Error)
		}
	}
}
