//go:build unix

package main

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/streams"
)

// readModel is what a program builds from a prefix. It applies every entry that it gets.
type readModel struct {
	t     *trial
	names map[wpd.LogID]string
	data  map[wpd.LogID][]string
	count int
}

func (t *trial) newReadModel() *readModel {
	return &readModel{t: t, names: make(map[wpd.LogID]string), data: make(map[wpd.LogID][]string)}
}

func (m *readModel) apply(r reply) reply {
	for _, e := range m.t.succeeded(r).Entries {
		m.names[e.LogID] = e.Log
		m.data[e.LogID] = append(m.data[e.LogID], string(e.Data))
		m.count++
	}
	return r
}

// followUntil applies a follower's entries until the model has so many.
func (m *readModel) followUntil(follower object, count int) {
	for m.count < count {
		m.apply(m.t.next(follower, count-m.count))
	}
}

func (m *readModel) want(logs map[*wpd.Log][]string) {
	require.Len(m.t, m.names, len(logs))
	for log, data := range logs {
		require.Equal(m.t, log.Name(), m.names[log.ID()])
		m.t.wantData(data, m.data[log.ID()])
	}
}

// readAllOfPrefix is readAll for the case's logs under accounts/.
func (t *trial) readAllOfPrefix(client object, options fields) reply {
	return t.drain(t.tryOpen(client, "readPrefix", t.ofAccounts(options)))
}

func (t *trial) openPrefix(client object, options fields) object {
	return t.open(client, "readPrefix", t.ofAccounts(options))
}

func (t *trial) ofAccounts(options fields) fields {
	args := fields{"prefix": t.prefix + "accounts/"}
	maps.Copy(args, options)
	return args
}

// allPages joins a reader's pages up to the one that has caught up, or up to an error.
func (t *trial) allPages(reader object) (all reply) {
	for !all.CaughtUp && all.Error == nil {
		page := t.try(reader, "nextPage", nil)
		require.False(t, page.Done, "the reader has ended before it has caught up")
		require.False(t, page.MayHaveMissed)
		require.Empty(t, page.MayRepeat)
		page.Entries = append(all.Entries, page.Entries...)
		page.DeletedLogs = append(all.DeletedLogs, page.DeletedLogs...)
		page.Trimmed = append(all.Trimmed, page.Trimmed...)
		all = page
	}
	return all
}

func readPrefixInSteps(t *trial) {
	client := t.connect(nil)
	data := numbered("entry", 300, 1000)
	first := t.create("accounts/1", data...)
	second := t.create("accounts/2", "small")
	t.create("other", "outside")
	value := randomBytes(3 << 20)
	t.storeValue(second, value, nil)
	t.awaitAllNodes(second)
	logs := map[*wpd.Log][]string{first: data, second: {"small", string(value)}}

	whole := t.newReadModel()
	end := whole.apply(t.readAllOfPrefix(client, fields{"from": "earliest"}))
	whole.want(logs)

	// A position in the middle of a response must not pass the entries that the program has not taken.
	reader := t.openPrefix(client, fields{"from": "earliest"})
	middle := t.next(reader, 7)
	t.call(reader, "close", nil)
	rest := t.succeeded(t.readAllOfPrefix(client, fields{"position": middle.Position})).Entries
	require.GreaterOrEqual(t, len(rest), whole.count-7)
	t.wantData(dataOf(end.Entries[whole.count-len(rest):]), dataOf(rest))

	tail := t.readAllOfPrefix(client, fields{"from": "tail"})
	t.wantRead(tail)
	t.store(first, "new")
	t.awaitAllNodes(first)
	t.wantRead(t.readAllOfPrefix(client, fields{"position": tail.Position}), "new")
	whole.apply(t.readAllOfPrefix(client, fields{"position": end.Position}))
	logs[first] = slices.Concat(data, []string{"new"})
	whole.want(logs)

	t.wantRefusal(t.readAllOfPrefix(client, fields{"position": "malformed"}).Error, "INVALID")
	t.wantRefusal(t.readAllOfPrefix(client, fields{"position": end.Position, "prefix": t.prefix}).Error, "INVALID")
}

func followPrefix(t *trial) {
	data := numbered("entry", 1500, 1000)
	first := t.create("accounts/1", data...)
	old := t.create("accounts/2", "old")
	client := t.connect(nil)
	model := t.newReadModel()
	var follower object
	t.cutAfter(500<<10, func() {
		follower = t.open(client, "readPrefix", fields{"prefix": t.prefix + "accounts/", "from": "earliest", "follow": true})
		model.followUntil(follower, len(data)+1)
	})

	// The new log has the name and the LSNs of the old one.
	t.block()
	successor := t.replace(old, "new")
	t.proxy.Unblock()
	model.followUntil(follower, len(data)+2)
	later := t.create("accounts/3", "later")
	model.followUntil(follower, len(data)+3)
	model.want(map[*wpd.Log][]string{first: data, old: {"old"}, successor: {"new"}, later: {"later"}})
}

func readPrefixInPages(t *trial) {
	t.useOwnCluster(1)
	client := t.connect(nil)
	data := numbered("entry", 300, 1000)
	first := t.create("accounts/1", data...)
	second := t.create("accounts/2", "small")
	value := randomBytes(3 << 20)
	t.storeValue(second, value, nil)

	// The program stops after each page that has entries, and begins again at its position.
	model := t.newReadModel()
	page := reply{Position: json.RawMessage(`"earliest"`)}
	starts := 0
	for ; !page.CaughtUp; starts++ {
		reader := t.openPrefix(client, fields{"position": page.Position})
		for before := model.count; model.count == before && !page.CaughtUp; {
			page = model.apply(t.try(reader, "nextPage", nil))
		}
		t.call(reader, "close", nil)
	}
	require.Greater(t, starts, 1)
	model.want(map[*wpd.Log][]string{first: data, second: {"small", string(value)}})

	tail := t.succeeded(t.allPages(t.openPrefix(client, fields{"from": "tail"})))
	later := numbered("later", 6, 10)
	t.store(first, later...)
	t.collect()
	for _, from := range []json.RawMessage{page.Position, tail.Position} {
		t.wantRead(t.allPages(t.openPrefix(client, fields{"position": from})), later...)
	}
}

func readTrimmedPrefix(t *trial) {
	client := t.connect(nil)
	log := t.create("accounts/1", "read")
	start := t.succeeded(t.readAllOfPrefix(client, nil))
	t.store(log, "gone", "gone", "third")
	require.NoError(t, log.Trim(t.ctx, 4))
	t.awaitAllNodes(log)

	reader := t.openPrefix(client, fields{"position": start.Position})
	trim := t.wantError(t.allPages(reader).Error, "TrimmedError")
	require.EqualValues(t, 4, trim.FirstLSN)
	require.Contains(t, trim.Message, log.Name())
	require.Regexp(t, "strict|AllowIncomplete", trim.Message)
	t.wantRead(t.allPages(reader), "third")
	t.wantRead(t.readAllOfPrefix(client, fields{"position": trim.Resume}), "third")

	lenient := t.allPages(t.openPrefix(client, fields{"position": start.Position, "strict": false}))
	t.wantRead(lenient, "third")
	require.Equal(t, []missed{{Log: log.Name(), LogID: log.ID(), ToLSN: 4}}, lenient.Trimmed)
}

func readPrefixOfDeletedLogs(t *trial) {
	client := t.connect(nil)
	done := t.create("accounts/done", "read")
	start := t.succeeded(t.readAllOfPrefix(client, nil))
	deleted := t.create("accounts/deleted", "unread")
	require.NoError(t, t.cluster.Client.Delete(t.ctx, deleted.Name()))
	require.NoError(t, t.cluster.Client.Delete(t.ctx, done.Name()))
	expired := t.createExpired("accounts/expired", "unread")
	t.create("accounts/1", "new")

	pages := t.allPages(t.openPrefix(client, fields{"position": start.Position}))
	t.wantRead(pages, "new")
	require.ElementsMatch(t, []missed{{Log: deleted.Name(), LogID: deleted.ID()}, {Log: expired.Name(), LogID: expired.ID()}}, pages.DeletedLogs)
	require.Empty(t, t.succeeded(t.allPages(t.openPrefix(client, fields{"position": pages.Position}))).DeletedLogs)
}

// createExpired creates a log with these entries, and waits until it has expired. As an import, it cannot expire before its hold.
func (t *trial) createExpired(name string, data ...string) *wpd.Log {
	imports := t.cluster.Client.Service().Imports()
	attributes := streams.Attributes{TTL: new(int64(1))}
	_, err := imports.Create(t.ctx, importing.Spec{Name: t.prefix + name, Source: "a case", First: []wpd.LSN{1}, Attributes: attributes.String()})
	require.NoError(t, err)
	log, err := t.cluster.Client.Log(t.ctx, t.prefix+name)
	require.NoError(t, err)
	_, err = log.Hold(t.ctx, "filling", 1) // it keeps the log from expiring
	require.NoError(t, err)
	require.NoError(t, imports.Promote(t.ctx, log.ID()))
	t.store(log, data...)
	require.NoError(t, log.Release(t.ctx, "filling"))
	t.await("the log to expire", func() bool {
		time.Sleep(2 * time.Second) // a read deletes an expired log, and renews any other
		reader, err := log.Reader(t.ctx, wpd.From(1))
		if err == nil {
			_, err = reader.Next(t.ctx)
			require.NoError(t, reader.Close())
		}
		return errors.Is(err, wpd.ErrNotFound)
	})
	return log
}
