//go:build unix

package main

import (
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

const (
	// A library without a bound would hold bulkCount entries of bulkEntryBytes, which is twice growthMax.
	bulkEntryBytes = 64 << 10
	bulkCount      = 2048
	growthMax      = 64 << 20

	longLogName = "long"
)

// awaitSteady waits until a value has grown by less than 1 MiB in two seconds, and returns it.
// On a busy machine that may be early, which can hide a fault but never fails a case.
func (t *trial) awaitSteady(what string, value func() int) int {
	last := value()
	since := time.Now()
	t.await(what+" to stop growing", func() bool {
		if now := value(); now-last >= 1<<20 {
			last = now
			since = time.Now()
		}
		return time.Since(since) > 2*time.Second
	})
	return last
}

func (t *trial) residentBytes() int {
	bytes, err := t.driver.residentBytes()
	require.NoError(t, err)
	return bytes
}

func floodInOutage(t *trial) {
	stored, log := t.begin()
	writer := t.open(log, "writer", fields{"maxBufferBytes": 4 << 20})
	t.append(writer, "first")
	before := t.residentBytes()

	t.block()
	t.send(writer, "flood", fields{"count": bulkCount, "size": bulkEntryBytes})
	growth := t.awaitSteady("the driver's memory", t.residentBytes) - before
	require.Less(t, growth, growthMax, "the growth of the driver's memory, in bytes")
	require.False(t, t.driver.hasReplied(), "the flood has ended during the outage")
	require.EqualValues(t, 2, t.tail(stored))

	// The flood goes on for several buffers. A fence then saves the time for the rest.
	const enough = 256
	t.proxy.Unblock()
	t.await("the flood to go on", func() bool { return t.driver.hasReplied() || t.tail(stored) > enough+1 })
	t.takeOver(stored, 1)
	if r := t.receive(); r.Error != nil {
		require.Contains(t, []string{"FencedError", "UnknownOutcomeError"}, r.Error.Type, r.Error.Message)
	}
	t.abandon(writer)
	count := 0
	for e, err := range stored.Read(t.ctx, wpd.From(2), wpd.Linearizable()) {
		require.NoError(t, err)
		require.True(t, string(e.Data) == padded(decimal(count), bulkEntryBytes), "LSN %d has %.20q; want entry %d", e.LSN, e.Data, count)
		count++
	}
	require.GreaterOrEqual(t, count, enough)
}

func (s *suite) createLongLog() error {
	log, err := s.cluster.Client.Create(s.ctx, longLogName, wpd.LogConfig{})
	if err != nil {
		return err
	}
	w, err := log.Writer(s.ctx, wpd.StopOnError())
	if err != nil {
		return err
	}
	for i := range bulkCount {
		w.AppendAsync(s.ctx, wpd.Entry{Data: []byte(padded(decimal(i), bulkEntryBytes))}) // Flush reports a failure
	}
	if err := w.Flush(s.ctx); err != nil {
		return err
	}
	return w.Close()
}

func readSlowly(t *trial) {
	require.NoError(t, t.suite.longLog())
	log := t.open(t.connect(nil), "openLog", fields{"name": longLogName})
	require.EqualValues(t, bulkCount+1, t.call(log, "tail", nil).Tail)
	before := t.residentBytes()
	reader := t.follow(log)
	t.next(reader, 1)

	received := t.awaitSteady("what the reader receives", func() int { return int(t.proxy.Passed()) })
	require.Less(t, received, growthMax, "the bytes that the reader has received")
	require.Less(t, t.residentBytes()-before, growthMax, "the growth of the driver's memory, in bytes")
	t.wantRead(t.next(reader, 100), numbered("", 101, bulkEntryBytes)[1:]...)
}
