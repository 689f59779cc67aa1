//go:build unix

package main

import (
	"maps"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// readModel is what a program builds from a prefix. It skips the entries that come again after a resumption.
type readModel struct {
	t     *trial
	names map[wpd.LogID]string
	last  map[wpd.LogID]wpd.LSN
	data  map[wpd.LogID][]string
	count int
}

func (t *trial) newReadModel() *readModel {
	return &readModel{t: t, names: make(map[wpd.LogID]string), last: make(map[wpd.LogID]wpd.LSN), data: make(map[wpd.LogID][]string)}
}

func (m *readModel) apply(r reply) reply {
	for _, e := range m.t.succeeded(r).Entries {
		if e.LSN <= m.last[e.LogID] {
			continue
		}
		m.names[e.LogID] = e.Log
		m.last[e.LogID] = e.LSN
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
	args := fields{"prefix": t.prefix + "accounts/"}
	maps.Copy(args, options)
	return t.drain(t.tryOpen(client, "readPrefix", args))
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
	require.Equal(t, whole.count, len(end.Entries), "the number of entries without a resumption")

	// A position in the middle of a response must not pass the entries that the program has not taken.
	resumed := t.newReadModel()
	reader := t.open(client, "readPrefix", fields{"prefix": t.prefix + "accounts/", "from": "earliest"})
	middle := resumed.apply(t.next(reader, 7))
	t.call(reader, "close", nil)
	resumed.apply(t.readAllOfPrefix(client, fields{"position": middle.Position}))
	resumed.want(logs)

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
