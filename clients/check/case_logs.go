//go:build unix

package main

import (
	"errors"
	"fmt"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
)

const (
	manyLogsPrefix = "many/"
	manyLogsCount  = 1010 // a page of the listing has at most 1,000
)

func manageLogs(t *trial) {
	client := t.connect(nil)
	name := t.prefix + "orders"
	_, r := t.tryOpen(client, "openLog", fields{"name": name})
	t.wantRefusal(t.wantError(r.Error, "NotFoundError"), "NOT_FOUND")

	log, created := t.tryOpen(client, "createLog", fields{"name": name, "entryBytesMax": 4096})
	t.succeeded(created)
	stored, err := t.cluster.Client.Log(t.ctx, name)
	require.NoError(t, err)
	require.Equal(t, name, created.Name)
	require.Equal(t, stored.ID(), created.ID)
	require.EqualValues(t, 4096, t.info(stored).Config.EntryBytesMax)

	_, r = t.tryOpen(client, "createLog", fields{"name": name})
	t.wantRefusal(t.wantError(r.Error, "ExistsError"), "EXISTS")
	_, r = t.tryOpen(client, "createLog", fields{"name": name, "existOk": true})
	require.Equal(t, stored.ID(), t.succeeded(r).ID)
	_, r = t.tryOpen(client, "openLog", fields{"name": name})
	require.Equal(t, stored.ID(), t.succeeded(r).ID)

	require.EqualValues(t, 1, t.call(log, "tail", nil).Tail)
	t.store(stored, "a", "b", "c")
	require.EqualValues(t, 4, t.call(log, "tail", nil).Tail)
	t.call(log, "trim", fields{"beforeLsn": "3"})
	t.await("the trim", func() bool { return t.info(stored).First == 3 })
	t.wantRefusal(t.try(log, "trim", fields{"beforeLsn": "99"}).Error, "BEYOND_TAIL")

	want := logInfo{Name: name, ID: stored.ID(), FirstLSN: 3, TailLSN: 4}
	want.Config = logConfig{MaxEntryBytes: 4096, Durability: "bucket"}
	require.Equal(t, want, t.call(log, "info", nil).Info)
	require.Equal(t, []logInfo{want}, t.call(client, "listLogs", fields{"prefix": t.prefix}).Logs)

	t.call(client, "deleteLog", fields{"name": name})
	t.await("the deletion", func() bool {
		_, err := t.cluster.Client.Log(t.ctx, name)
		return err != nil
	})
	_, err = t.cluster.Client.Log(t.ctx, name)
	require.ErrorIs(t, err, wpd.ErrNotFound)
	require.Empty(t, t.call(client, "listLogs", fields{"prefix": t.prefix}).Logs)
	t.wantError(t.try(client, "deleteLog", fields{"name": name}).Error, "NotFoundError")
}

func manyLogNames() []string {
	names := make([]string, manyLogsCount)
	for i := range names {
		names[i] = fmt.Sprintf("%s%04d", manyLogsPrefix, i)
	}
	return names
}

func (s *suite) createManyLogs() error {
	var creating errgroup.Group
	creating.SetLimit(16)
	for _, name := range manyLogNames() {
		creating.Go(func() error {
			for {
				_, err := s.cluster.Client.CreateOrOpen(s.ctx, name, wpd.LogConfig{})
				if !errors.Is(err, wpd.ErrUncertain) || s.ctx.Err() != nil { // a busy machine can cause an election
					return err
				}
			}
		})
	}
	return creating.Wait()
}

func listManyLogs(t *trial) {
	require.NoError(t, t.suite.manyLogs())
	_, log := t.begin()
	t.call(log, "tail", nil) // the library's node then knows all logs
	var names []string
	for _, info := range t.call(t.clients[0], "listLogs", fields{"prefix": manyLogsPrefix}).Logs {
		names = append(names, info.Name)
	}
	t.wantData(manyLogNames(), names)
}

// useDeletedLog requires that a handle stays with its log, and never reaches a new one of the same name.
func useDeletedLog(t *trial) {
	old, log := t.begin("old")
	successor := t.replace(old, "new")

	t.wantError(t.try(log, "tail", nil).Error, "DeletedError")
	t.wantError(t.try(log, "info", nil).Error, "DeletedError")
	t.wantError(t.try(log, "trim", fields{"beforeLsn": "2"}).Error, "DeletedError")
	t.wantError(t.try(log, "appendIf", fields{"expectedTail": "2", "entries": entriesOf("x")}).Error, "DeletedError")
	parts := []fields{{"log": log, "entries": entriesOf("x")}}
	t.wantError(t.try(t.clients[0], "appendAtomic", fields{"parts": parts}).Error, "DeletedError")
	t.wantError(t.writerError(log, nil), "DeletedError")
	t.wantError(t.readAll(log, nil).Error, "DeletedError")
	t.wantError(t.try(log, "readSnapshot", nil).Error, "DeletedError")
	t.wantStored(successor, "new")
}
