package testcluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/logservice"
)

// inBothDurabilities is inJournaled on three nodes, also with the log changed to the durability bucket.
func inBothDurabilities(t *testing.T, script func(x *journaled, d wpd.Durability)) {
	for _, d := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
		t.Run(d.String(), func(t *testing.T) {
			inJournaled(t, 3, func(int, *node.Config) {}, func(x *journaled) {
				require.NoError(x, x.log.Configure(x.soon(), func(c *wpd.LogConfig) { c.Durability = d }))
				time.Sleep(5 * time.Second) // the log has moved to a chain of that kind
				x.moveTo(0)
				script(x, d)
			})
		})
	}
}

// lsns returns the LSNs of a read, and the error that ends it.
func (x *journaled) lsns(log *wpd.Log, from wpd.Position, opts ...wpd.ReadOption) (all []wpd.LSN, _ error) {
	for e, err := range log.Read(x.soon(), from, opts...) {
		if err != nil {
			return all, err
		}
		all = append(all, e.LSN)
	}
	return all, nil
}

// listed returns the rows of a listing at a node, and the error that follows them.
func (x *journaled) listed(node int) (rows []wpd.LogInfo, _ error) {
	for info, err := range x.Node(node).Client().Logs(x.soon(), "") {
		if err != nil {
			return rows, err
		}
		rows = append(rows, info)
	}
	return rows, nil
}

func TestDefaultCallsSeeEachAcknowledgedEntry(t *testing.T) {
	t.Parallel()
	inBothDurabilities(t, func(x *journaled, d wpd.Durability) {
		dialled, err := x.Dial("reader", 2).Log(x.soon(), "a")
		require.NoError(x, err)
		writer, err := x.at(0).Writer(x.soon())
		require.NoError(x, err)
		put := func() wpd.LSN {
			lsn, err := writer.Append(x.soon(), []byte("x"))
			require.NoError(x, err)
			return lsn
		}
		for _, log := range []*wpd.Log{x.at(1), dialled} {
			for _, opts := range [][]wpd.ReadOption{nil, {wpd.Limit(9)}, {wpd.To(99)}, {wpd.Where("true")}} {
				before, lsn := put(), put()
				got, err := x.lsns(log, wpd.From(before), opts...)
				require.NoError(x, err)
				require.Equal(x, []wpd.LSN{before, lsn}, got)
			}
			lsn := put()
			got, err := x.lsns(log, wpd.Last(1))
			require.NoError(x, err)
			require.Equal(x, []wpd.LSN{lsn}, got)

			lsn = put()
			tail, err := log.Tail(x.soon())
			require.NoError(x, err)
			require.Equal(x, lsn+1, tail)

			lsn = put()
			info, err := log.Info(x.soon())
			require.NoError(x, err)
			require.Equal(x, lsn+1, info.Tail)
		}
		for _, i := range x.All() {
			lsn := put()
			rows, err := x.listed(i)
			require.NoError(x, err)
			require.Equal(x, lsn+1, rows[0].Tail, "at node %d", i)
		}
		require.NoError(x, writer.Close())
	})
}

func TestDefaultCallsFailAtANodeThatIsCutOff(t *testing.T) {
	t.Parallel()
	inBothDurabilities(t, func(x *journaled, d wpd.Durability) {
		x.put(2, d)
		require.NoError(x, x.log.WaitUploaded(x.soon(), 2))
		log := x.at(2)
		x.requireAll(log)
		for _, other := range x.Names(0, 1) {
			x.Cut(Stalled, x.Node(2).Name, other)
			x.Cut(Stalled, other, x.Node(2).Name)
		}
		time.Sleep(20 * time.Second)
		writer, err := x.at(0).Writer(x.soon())
		require.NoError(x, err)
		require.NoError(x, errOfAppend(writer.Append(x.soon(), []byte("3"))))
		require.NoError(x, writer.Close())

		requireRefusal := func(err error, what string) {
			require.ErrorIs(x, err, wpd.ErrUnavailable, what)
			require.ErrorContains(x, err, "--linearizable=false", what)
		}
		for _, from := range []wpd.Position{wpd.Earliest, wpd.From(3), wpd.Last(1)} {
			for _, opts := range [][]wpd.ReadOption{nil, {wpd.Limit(9)}, {wpd.To(9)}} {
				_, err := x.lsns(log, from, opts...)
				requireRefusal(err, fmt.Sprint(from, len(opts)))
			}
		}
		_, err = log.Tail(x.soon())
		requireRefusal(err, "Tail")
		_, err = log.Reader(x.soon(), wpd.Earliest, wpd.Follow(), wpd.OnCaughtUp(func(wpd.LSN) {}))
		requireRefusal(err, "OnCaughtUp")
		rows, err := x.listed(2)
		requireRefusal(err, "Logs")
		require.Len(x, rows, 1)
		require.True(x, rows[0].TailUnconfirmed)

		for _, opt := range []wpd.ReadOption{wpd.To(3), wpd.Limit(2), wpd.AllowStale()} {
			got, err := x.lsns(log, wpd.Earliest, opt)
			require.NoError(x, err)
			require.Equal(x, []wpd.LSN{1, 2}, got[:2])
		}
		follower, err := log.Reader(x.soon(), wpd.Earliest, wpd.Follow())
		require.NoError(x, err)
		first, err := follower.Next(x.soon())
		require.NoError(x, err)
		require.Equal(x, wpd.LSN(1), first.LSN)
		require.NoError(x, follower.Close())
		for _, err := range x.Node(2).Client().KnownLogs(x.soon(), "") {
			require.NoError(x, err)
		}
		x.Heal()
	})
}

func errOfAppend(_ wpd.LSN, err error) error { return err }

func TestListingMarksOnlyTheLogsOfASilentWriter(t *testing.T) {
	t.Parallel()
	inJournaled(t, 3, nil, func(x *journaled) {
		leader := x.Leader()
		silent := (leader + 1) % 3 // without the leader, all logs would be marked
		asked := (leader + 2) % 3
		x.moveTo(silent)
		x.put(1, wpd.DurabilityJournal)
		_, err := x.Client().Create(x.soon(), "b", journalLog)
		require.NoError(x, err)
		_, err = x.Node(leader).Node().MoveLog(x.soon(), "b", x.Node(leader).Name)
		require.NoError(x, err)
		written, err := x.Dial("reader", silent).Service().ListWritten(x.soon(), logservice.Written{UpTo: "b"})
		require.NoError(x, err)
		require.Len(x, written, 1)

		x.CutPort(Stalled, x.Node(asked).Name, x.Node(silent).Addr())
		rows, err := x.listed(asked)
		require.ErrorIs(x, err, wpd.ErrUnavailable)
		require.ErrorContains(x, err, "log a may have acknowledged entries")
		require.Len(x, rows, 2)
		require.True(x, rows[0].TailUnconfirmed)
		require.False(x, rows[1].TailUnconfirmed)
		x.Heal()
	})
}
