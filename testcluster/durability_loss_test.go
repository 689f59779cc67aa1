package testcluster

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/api"
)

// sealProblem is why a node cannot seal a chain; empty if it has no such chain.
func (x *journaled) sealProblem(i int) (problem string) {
	for _, c := range x.status(i).GetSealing() {
		problem += c.GetProblem()
	}
	return problem
}

// All journals of entries 4 to 6 are lost while four writers are open.
func TestWriterEndsAtItsLostEntries(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		open := func(opts ...wpd.WriterOption) *wpd.Writer {
			w, err := x.log.Writer(x.soon(), opts...)
			require.NoError(x, err)
			return w
		}
		send := func(w *wpd.Writer) *wpd.Pending { return w.AppendAsync(x.Context(), wpd.Entry{}) }
		named, anonymous, forgotten := open(wpd.ProducerID("import")), open(), open()
		x.requireLSN(send(named), 1)
		x.requireLSN(send(anonymous), 2)
		x.requireLSN(send(x.writer), 3)
		require.NoError(x, x.log.WaitUploaded(x.soon(), 3))
		losers := []*wpd.Writer{named, anonymous, forgotten}
		for i, w := range losers {
			x.requireLSN(send(w), wpd.LSN(4+i))
		}
		epoch := x.chain().Epoch
		time.Sleep(time.Second)
		x.Kill(0, 1, 2)
		for _, i := range []int{1, 2} {
			require.NoError(x, x.Node(i).rest())
			require.NoError(x, os.Remove(x.journalFiles(i, epoch)[0]))
		}
		var waiting []*wpd.Pending
		for _, w := range losers {
			waiting = append(waiting, send(w))
		}
		x.Start(1, 2)
		x.Await("the sealer to find too few journals", func() bool { return x.sealProblem(1)+x.sealProblem(2) != "" })
		for _, w := range losers {
			waiting = append(waiting, send(w))
		}
		_, err := x.Node(1).Node().AcceptJournalLoss(x.soon(), uint64(epoch))
		require.NoError(x, err)

		const next = 4 + 1<<32
		requireLost := func(p *wpd.Pending) {
			_, err := p.Wait(x.soon())
			var loss *wpd.DataLossError
			require.ErrorAs(x, err, &loss)
			require.Equal(x, []wpd.LSN{4, next}, []wpd.LSN{loss.From, loss.To})
		}
		for _, p := range waiting {
			requireLost(p)
		}
		for _, w := range losers {
			requireLost(send(w))
			require.ErrorAs(x, w.Close(), new(*wpd.DataLossError))
		}

		resumed := open(wpd.ProducerID("import"))
		require.EqualValues(x, 1, resumed.Stored())
		producer, err := x.log.Producer(x.soon(), "import")
		require.NoError(x, err)
		require.EqualValues(x, 1, producer.LastLSN, "the entry that wpd append --resume compares")
		x.requireLSN(send(resumed), next)
		x.requireLoss(x.log, 3, next)
		x.requireLSN(send(x.writer), next+1) // its entry was uploaded
	})
}

// A producer that the log has forgotten for being idle has lost nothing.
func TestIdleJournalWriterGoesOn(t *testing.T) {
	t.Parallel()
	inJournaled(t, 1, func(_ int, c *node.Config) { c.JournalCopies, c.Log.AnonymousProducersMax = 1, 1 }, func(x *journaled) {
		x.put(1, wpd.DurabilityJournal)
		idle := x.writer
		for _, reuse := range []bool{false, true} {
			time.Sleep(11 * time.Minute)
			if x.writer = idle; !reuse {
				var err error
				x.writer, err = x.log.Writer(x.soon())
				require.NoError(x, err)
			}
			x.put(1, wpd.DurabilityJournal) // takes the only place for a producer
		}
		x.requireAll(x.log)
	})
}

// firewall is a listener whose connections break while it is closed.
type firewall struct {
	net.Listener
	closed *atomic.Bool
}

func (f firewall) Accept() (net.Conn, error) {
	c, err := f.Listener.Accept()
	return firewalled{c, f.closed}, err
}

type firewalled struct {
	net.Conn
	closed *atomic.Bool
}

func (c firewalled) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.closed.Load() {
		return 0, net.ErrClosed
	}
	return n, err
}

func TestJournalLossIsRefusedWhileMembersRun(t *testing.T) {
	t.Parallel()
	var closed atomic.Bool
	// Only the journals' members are cut off: a leader without a majority's renewals would hand over to the writer.
	inJournaled(t, 5, func(i int, c *node.Config) {
		if i < 3 {
			c.Listener = firewall{c.Listener, &closed}
		}
	}, func(x *journaled) {
		x.put(3, wpd.DurabilityJournal)
		if x.Leader() != 4 {
			_, err := x.Node(4).Node().TransferLeader(x.soon(), x.Node(4).Name)
			require.NoError(x, err)
		}
		epoch := x.chain().Epoch
		closed.Store(true)
		x.CutPort(Stalled, x.Node(0).Name, x.Node(4).Addr()) // the writer's lease expires
		x.Await("the sealer to find too few journals", func() bool { return x.sealProblem(1) != "" })
		_, err := x.Node(1).Node().AcceptJournalLoss(x.soon(), uint64(epoch))
		require.ErrorIs(x, err, api.ErrForbidden)
		for _, text := range []string{err.Error(), x.sealProblem(1)} {
			require.Contains(x, text, fmt.Sprintf("answers Raft, but its journal did not come from its gRPC address %q", x.Node(0).Addr()))
			require.Contains(x, text, x.Node(2).Addr())
			require.NotContains(x, text, "accept-loss")
		}
		require.False(x, x.chain().LossAccepted)

		closed.Store(false)
		x.Heal()
		x.requireLSN(x.send(), 4)
		x.requireAll(x.log, wpd.Linearizable())
		x.verify()
	})
}
