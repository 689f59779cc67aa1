//go:build unix

package main

import (
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

const (
	hourMs = 3_600_000
	// richName has each character that only a log's name may have.
	richName = "user:ann+1@example.com=x"
)

// wantConfig requires the settings as the log has them, and as the library shows them.
func (t *trial) wantConfig(stored *wpd.Log, log object, want logConfig) {
	require.Equal(t, want, describeLog(t.info(stored)).Config)
	require.Equal(t, want, t.call(log, "info", nil).Info.Config)
}

func configureLog(t *trial) {
	client := t.connect(nil)
	log := t.open(client, "createLog", fields{"name": t.prefix + "log", "config": fields{
		"maxEntryBytes":  4096,
		"retentionAgeMs": hourMs,
		"retentionBytes": 1 << 40,
		"contentType":    "text/plain",
		"ttlMs":          2 * hourMs,
		"durability":     "journal",
		"compaction":     fields{"tombstoneAgeMs": 3000, "minLagMs": 1000, "maxLagMs": 2000, "dirtyRatio": 0.25},
	}})
	stored := t.find("log")
	want := logConfig{
		MaxEntryBytes:  4096,
		RetentionAgeMs: hourMs,
		RetentionBytes: 1 << 40,
		ContentType:    "text/plain",
		TTLMs:          2 * hourMs,
		Durability:     "journal",
		Compaction:     compaction{Enabled: true, TombstoneAgeMs: 3000, MinLagMs: 1000, MaxLagMs: 2000, DirtyRatio: 0.25},
	}
	t.wantConfig(stored, log, want)
	require.Equal(t, want, t.call(client, "listLogs", fields{"prefix": t.prefix}).Logs[0].Config)

	// A change keeps all that it does not name, also what the libraries do not show.
	require.NoError(t, stored.Configure(t.ctx, func(c *wpd.LogConfig) {
		c.Zone = "a"
		c.ProducerExpiry = time.Hour
	}))
	t.call(log, "configure", fields{"config": fields{"contentType": "application/json", "ttlMs": 3 * hourMs, "compaction": true}})
	want.ContentType = "application/json"
	want.TTLMs = 3 * hourMs
	want.Compaction = compaction{Enabled: true}
	t.wantConfig(stored, log, want)
	require.Equal(t, "a", t.info(stored).Config.Zone)
	require.Equal(t, time.Hour, t.info(stored).Config.ProducerExpiry)

	none := fields{"retentionAgeMs": 0, "retentionBytes": 0, "ttlMs": 0, "durability": "bucket", "compaction": false}
	t.call(log, "configure", fields{"config": none})
	t.wantConfig(stored, log, logConfig{MaxEntryBytes: 4096, ContentType: "application/json", Durability: "bucket"})
}

func closeLog(t *trial) {
	stored, log := t.begin("a")
	client := t.clients[0]
	follower := t.follow(log)
	filtered := t.open(log, "read", fields{"follow": true, "where": `text == "b"`})
	t.wantRead(t.next(follower, 1), "a")
	t.append(log, "b")
	require.False(t, t.call(log, "info", nil).Info.Closed)

	for range 2 {
		t.call(client, "closeLog", fields{"name": stored.Name()})
	}
	t.wantRead(t.drain(follower, reply{}), "b")
	t.wantRead(t.drain(filtered, reply{}), "b")
	t.wantRead(t.readAll(log, fields{"follow": true}), "a", "b")
	t.wantRead(t.readAll(log, fields{"from": "tail", "follow": true}))
	require.True(t, t.call(log, "info", nil).Info.Closed)
	t.wantRefusal(t.appendError(log, "late"), "INVALID")
	t.wantRefusal(t.try(log, "appendIf", fields{"expectedTail": "3", "entries": entriesOf("late")}).Error, "INVALID")
	t.wantStored(stored, "a", "b")
	t.wantError(t.try(client, "closeLog", fields{"name": t.prefix + "missing"}).Error, "NotFoundError")

	exclusive := t.create("exclusive")
	primary := t.open(t.openLog(client, exclusive), "writer", fields{"term": "1"})
	t.wantError(t.try(client, "closeLog", fields{"name": exclusive.Name()}).Error, "FencedError")
	t.call(client, "closeLog", fields{"name": exclusive.Name(), "writer": primary})
	require.True(t, t.info(exclusive).Closed)
	t.abandon(primary)
}

func forkLog(t *trial) {
	stored, log := t.begin("a", "b", "c")
	require.NoError(t, stored.Configure(t.ctx, func(c *wpd.LogConfig) { c.RetentionBytes = 1 << 30 }))
	fork, r := t.tryOpen(log, "fork", fields{"name": t.prefix + "early", "at": "3"})
	t.succeeded(r)
	require.Equal(t, t.find("early").ID(), r.ID)
	t.append(fork, "own")
	t.wantRead(t.readAll(fork, nil), "a", "b", "own")
	require.EqualValues(t, 1<<30, t.info(t.find("early")).Config.RetentionBytes)

	t.wantRead(t.readAll(t.open(log, "fork", fields{"name": t.prefix + "whole"}), nil), "a", "b", "c")
	_, r = t.tryOpen(log, "fork", fields{"name": t.prefix + "early"})
	t.wantError(r.Error, "ExistsError")
	_, r = t.tryOpen(log, "fork", fields{"name": t.prefix + "late", "at": "99"})
	t.wantRefusal(r.Error, "BEYOND_TAIL")
	t.wantStored(stored, "a", "b", "c")
}

// openListedNames requires that each name of a listing can be opened and used.
func openListedNames(t *trial) {
	client := t.connect(nil)
	topic := t.flatName("work")
	t.open(client, "createLog", fields{"name": topic})
	_, err := t.cluster.Admin.GrowTopic(t.ctx, topic, 2)
	require.NoError(t, err)
	t.open(client, "createLog", fields{"name": t.flatName(richName)})

	var names []string
	for _, info := range t.call(client, "listLogs", fields{"prefix": t.flatName("")}).Logs {
		names = append(names, info.Name)
		log, r := t.tryOpen(client, "openLog", fields{"name": info.Name})
		require.Equal(t, info.ID, t.succeeded(r).ID)
		t.append(log, "a")
		t.wantLSNs(t.try(log, "appendIf", fields{"expectedTail": "2", "entries": entriesOf("b")}), 2, 3)
		t.wantRead(t.readAll(log, fields{"strict": info.Name != topic}), "a", "b") // the bare name stands for the whole topic
	}
	require.Equal(t, []string{t.flatName(richName), topic, topic + "~1"}, names)

	for _, name := range []string{"ann@7", "two words"} {
		_, r := t.tryOpen(client, "createLog", fields{"name": t.prefix + name})
		t.wantRefusal(r.Error, "INVALID")
	}
}

func manageCursors(t *trial) {
	stored, log := t.begin()
	times := t.storeApart(stored, "a", "b", "c")
	require.Empty(t, t.call(log, "listCursors", nil).Cursors)
	reader := t.open(log, "read", fields{"cursor": "billing"})
	read := t.next(reader, 1)

	t.call(log, "setCursor", fields{"name": "billing", "from": "3", "hold": true})
	t.call(log, "setCursor", fields{"name": "first", "from": "earliest"})
	t.call(log, "setCursor", fields{"name": "last", "from": "tail"})
	t.call(log, "setCursor", fields{"name": "position", "position": read.Position})
	t.call(log, "setCursor", fields{"name": "time", "fromTimeMs": times[1]})
	t.wantError(t.try(log, "commitCursor", fields{"name": "billing", "reader": reader}).Error, "FencedError")
	t.call(log, "setCursor", fields{"name": "billing", "from": "2"})
	require.Equal(t, []cursor{
		{Name: "billing", NextLSN: 2, Lag: 2, Hold: true},
		{Name: "first", NextLSN: 1, Lag: 3},
		{Name: "last", NextLSN: 4},
		{Name: "position", NextLSN: 2, Lag: 2},
		{Name: "time", NextLSN: 2, Lag: 2},
	}, t.call(log, "listCursors", nil).Cursors)

	t.wantRefusal(t.try(log, "trim", fields{"beforeLsn": "3"}).Error, "HELD")
	t.call(log, "setCursor", fields{"name": "billing", "from": "2", "hold": false})
	t.call(log, "trim", fields{"beforeLsn": "3"})
	t.wantRefusal(t.try(log, "setCursor", fields{"name": "billing", "from": "99"}).Error, "BEYOND_TAIL")
}
