package e2e

import (
	"io"
	"iter"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/api"
)

// methodsWithoutLog has the methods that ask the service about no log, by the reason.
var methodsWithoutLog = map[string][]string{
	"it calls no service": {"Client.Close", "Client.Service", "Client.Shutdown", "Client.SetTracerProvider", "Log.ID", "Log.Name"},
	"it takes a prefix":   {"Client.Logs", "Client.KnownLogs", "Client.ReadPrefix", "Client.Trash", "Client.KnownTrash", "Client.Usage", "Client.Subscriptions"},
	"it names a token":    {"Client.CreateToken", "Client.Tokens", "Client.RevokeToken", "Client.ResumeToken", "Client.SetToken"},
	"it signs a name":     {"Client.Link", "Client.PrefixLink"},
	"it is about the cluster": {
		"Client.GCStatus", "Client.SetGCPaused", "Client.RunGC", "Client.StartGC", "Client.PlanGC", "Client.ResumeRetention",
		"Client.EmptyTrash", "Client.TrashWindow", "Client.SetTrashWindow",
	},
}

func errOf[T any](_ T, err error) error { return err }

func errOfClosing[T io.Closer](opened T, err error) error {
	if err != nil {
		return err
	}
	return opened.Close()
}

func errOfAll[T any](all iter.Seq2[T, error]) error {
	for _, err := range all {
		if err != nil {
			return err
		}
	}
	return nil
}

// The outcomes of the calls for which a name need not be that of a live log.
var (
	takesFreeName  = outcomes{byName: {missingLog: isServed, deletedLog: isServed}}
	takesFromTrash = outcomes{byName: {deletedLog: isServed, staleID: isServed}}
)

var methodCalls = []logCall{
	{name: "Client.Log", by: byName, method: func(c goCall) error {
		return errOf(c.client.Log(c.ctx, c.name))
	}},
	{name: "Client.Create", by: byName, ownLog: true, live: isTaken, except: takesFreeName, method: func(c goCall) error {
		return errOf(c.client.Create(c.ctx, c.name, wpd.LogConfig{}))
	}},
	{name: "Client.CreateOrOpen", by: byName, ownLog: true, except: takesFreeName, method: func(c goCall) error {
		return errOf(c.client.CreateOrOpen(c.ctx, c.name, wpd.LogConfig{}))
	}},
	{name: "Client.CloseLog", by: byName, ownLog: true, method: func(c goCall) error {
		return c.client.CloseLog(c.ctx, c.name)
	}},
	{name: "Client.Delete", by: byName, ownLog: true, method: func(c goCall) error {
		return c.client.Delete(c.ctx, c.name)
	}},
	// The log is not encrypted.
	{name: "Client.Erase", by: byName, live: isInvalid, method: func(c goCall) error {
		return c.client.Erase(c.ctx, c.name)
	}},
	{name: "Client.RestoreTrash", by: byName, ownLog: true, live: isNotFound, except: takesFromTrash, method: func(c goCall) error {
		return errOf(c.client.RestoreTrash(c.ctx, wpd.TrashRestore{Name: c.name, As: c.unused}))
	}},
	{name: "Client.PurgeTrash", by: byName, ownLog: true, live: isNotFound, except: takesFromTrash, method: func(c goCall) error {
		return errOf(c.client.PurgeTrash(c.ctx, c.name, 0))
	}},
	{name: "Client.AppendIf", by: byName | byBoth, ownLog: true, method: func(c goCall) error {
		return errOf(c.client.AppendIf(c.ctx, c.name, wpd.Conditional{Entries: make([]wpd.Entry, 1), IfTail: callerNext, ID: c.unused, IfLog: wpd.LogID(c.id)}))
	}},
	{name: "Client.AppendIf", by: byBoth, stale: isOtherLog, method: func(c goCall) error {
		return errOf(c.client.AppendIf(c.ctx, c.name, wpd.Conditional{Entries: make([]wpd.Entry, 1), IfTail: callerNext, ID: c.unused, IfLog: wpd.LogID(c.id), Origin: c.origin}))
	}},
	{name: "Client.AppendAtomic", by: byID, method: func(c goCall) error {
		return errOf(c.client.AppendAtomic(c.ctx, wpd.Atomic{Parts: []wpd.Part{{Log: c.log, Entries: make([]wpd.Entry, 1)}}}))
	}},

	{name: "Log.Info", by: byID, method: func(c goCall) error {
		return errOf(c.log.Info(c.ctx))
	}},
	{name: "Log.KnownInfo", by: byID, method: func(c goCall) error {
		return errOf(c.log.KnownInfo(c.ctx))
	}},
	{name: "Log.Config", by: byID, method: func(c goCall) error {
		return errOf(c.log.Config(c.ctx))
	}},
	{name: "Log.Configure", by: byID, method: func(c goCall) error {
		return c.log.Configure(c.ctx, func(*wpd.LogConfig) {})
	}},
	{name: "Log.Tail", by: byID, method: func(c goCall) error {
		return errOf(c.log.Tail(c.ctx))
	}},
	{name: "Log.Stable", by: byID, method: func(c goCall) error {
		return errOf(c.log.Stable(c.ctx))
	}},
	{name: "Log.WaitUploaded", by: byID, method: func(c goCall) error {
		return c.log.WaitUploaded(c.ctx, 1)
	}},
	{name: "Log.Fork", by: byID, ownLog: true, method: func(c goCall) error {
		return errOf(c.log.Fork(c.ctx, c.unused, wpd.ForkOptions{}))
	}},
	{name: "Log.CheckOrigin", by: byID, stale: isOtherLog, method: func(c goCall) error {
		return errOf(c.log.CheckOrigin(c.ctx, c.origin, callerNext))
	}},
	{name: "Log.Trim", by: byID, method: func(c goCall) error {
		return c.log.Trim(c.ctx, 1)
	}},
	{name: "Log.TrimBefore", by: byID, method: func(c goCall) error {
		return errOf(c.log.TrimBefore(c.ctx, time.Unix(1, 0)))
	}},
	{name: "Log.Hold", by: byID, ownLog: true, method: func(c goCall) error {
		return errOf(c.log.Hold(c.ctx, "h", 1))
	}},
	{name: "Log.Release", by: byID, live: isNotFound, method: func(c goCall) error {
		return c.log.Release(c.ctx, "none")
	}},
	{name: "Log.Writer", by: byID, method: func(c goCall) error {
		return errOfClosing(c.log.Writer(c.ctx))
	}},
	{name: "Log.ReleaseExclusive", by: byID, method: func(c goCall) error {
		return c.log.ReleaseExclusive(c.ctx)
	}},
	{name: "Log.Producer", by: byID, method: func(c goCall) error {
		return errOf(c.log.Producer(c.ctx, "p"))
	}},
	{name: "Log.Producers", by: byID, method: func(c goCall) error {
		return errOfAll(c.log.Producers(c.ctx))
	}},
	{name: "Log.DeleteProducer", by: byID, ownLog: true, method: func(c goCall) error {
		return c.log.DeleteProducer(c.ctx, "p")
	}},
	{name: "Log.Reader", by: byID, stale: isRestored, method: func(c goCall) error {
		return errOfClosing(c.log.Reader(c.ctx, wpd.From(callerNext), api.WithIncarnation(&c.incarnation)))
	}},
	{name: "Log.Read", by: byID, stale: isRestored, method: func(c goCall) error {
		return errOfAll(c.log.Read(c.ctx, wpd.From(callerNext), api.WithIncarnation(&c.incarnation)))
	}},
	{name: "Log.Get", by: byID, method: func(c goCall) error {
		return errOf(c.log.Get(c.ctx, 1))
	}},
	{name: "Log.OpenValue", by: byID, method: func(c goCall) error {
		return errOfClosing(c.log.OpenValue(c.ctx, 1))
	}},
	{name: "Log.CursorReader", by: byID, method: func(c goCall) error {
		return errOfClosing(c.log.CursorReader(c.ctx, "c", wpd.Earliest))
	}},
	{name: "Log.SetCursor", by: byID, method: func(c goCall) error {
		return errOf(c.log.SetCursor(c.ctx, "c", wpd.Earliest))
	}},
	{name: "Log.HoldCursor", by: byID, method: func(c goCall) error {
		return errOf(c.log.HoldCursor(c.ctx, "c", false))
	}},
	{name: "Log.DeleteCursor", by: byID, ownLog: true, filled: true, method: func(c goCall) error {
		return c.log.DeleteCursor(c.ctx, "c")
	}},
	{name: "Log.Cursor", by: byID, method: func(c goCall) error {
		return errOf(c.log.Cursor(c.ctx, "c"))
	}},
	{name: "Log.Cursors", by: byID, method: func(c goCall) error {
		return errOfAll(c.log.Cursors(c.ctx))
	}},
	{name: "Client.Subscription", by: byName, method: func(c goCall) error {
		return c.client.Subscription("worked", wpd.OfLog(c.name)).Work(c.ctx, wpd.WorkOptions{UntilIdle: true}, doNothing)
	}},
	{name: "Log.Snapshots", by: byID, method: func(c goCall) error {
		return errOf(c.log.Snapshots(c.ctx))
	}},
	{name: "Log.KnownSnapshots", by: byID, method: func(c goCall) error {
		return errOf(c.log.KnownSnapshots(c.ctx))
	}},
	{name: "Log.OpenSnapshot", by: byID, method: func(c goCall) error {
		return errOfClosing(c.log.OpenSnapshot(c.ctx))
	}},
	{name: "Log.DeleteSnapshot", by: byID, ownLog: true, filled: true, method: func(c goCall) error {
		return c.log.DeleteSnapshot(c.ctx, wpd.LogID(c.snapshot))
	}},
	{name: "Log.SaveSnapshot", by: byID, ownLog: true, method: func(c goCall) error {
		return errOf(c.log.SaveSnapshot(c.ctx, wpd.Before(callerNext), strings.NewReader("state"), wpd.SnapshotOptions{}))
	}},
	{name: "Log.WriteSnapshot", by: byID, ownLog: true, method: func(c goCall) error {
		return errOf(c.log.WriteSnapshot(c.ctx, wpd.Before(callerNext), func(io.Writer) error { return nil }, wpd.SnapshotOptions{}))
	}},
}
