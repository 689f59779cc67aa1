package testcluster

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
)

// strictEnd returns the error that ends a strict read, if any.
func (x *journaled) strictEnd(log *wpd.Log, from wpd.Position, opts ...wpd.ReadOption) error {
	for _, err := range log.Read(x.soon(), from, append(opts, wpd.Strict())...) {
		if err != nil {
			return err
		}
	}
	return nil
}

// assertUnconfirmed checks the log's description and listing at a node.
func (x *journaled) assertUnconfirmed(node int, want bool) {
	x.Helper()
	info, err := x.at(node).Info(x.soon())
	assert.NoError(x, err)
	marks := []bool{info.TailUnconfirmed}
	rows, err := x.listed(node)
	assert.Equal(x, want, errors.Is(err, wpd.ErrUnavailable), "at node %d: %v", node, err)
	for _, info := range rows {
		marks = append(marks, info.TailUnconfirmed)
	}
	assert.Equal(x, []bool{want, want}, marks, "at node %d", node)
}

func TestJournalWarnsWithoutWriter(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*Cluster, ...int){"killed": (*Cluster).Kill, "paused": (*Cluster).Pause} {
		t.Run(name, func(t *testing.T) {
			inJournaled(t, 3, nil, func(x *journaled) {
				x.put(1, wpd.DurabilityJournal)
				afterFirst := time.Now()
				x.put(1, wpd.DurabilityJournal)
				require.NoError(x, x.log.WaitUploaded(x.soon(), 2))
				x.put(3, wpd.DurabilityJournal)
				log := x.at(1)
				fault(x.Cluster, 0, 2) // no takeover begins without a quorum

				short := &wpd.UnconfirmedTailError{LSN: 3}
				for _, from := range []wpd.Position{wpd.Earliest, wpd.Last(1), wpd.Tail} {
					require.Equal(x, short, x.strictEnd(log, from, wpd.AllowStale()))
					require.ErrorIs(x, x.strictEnd(log, from), wpd.ErrUnavailable)
				}
				for _, beyond := range []wpd.ReadOption{wpd.To(4), wpd.Limit(3), wpd.Until(time.Now()), wpd.CountOnly()} {
					require.Equal(x, short, x.strictEnd(log, wpd.Earliest, beyond, wpd.AllowStale()))
					require.ErrorIs(x, x.strictEnd(log, wpd.Earliest, beyond), wpd.ErrUnavailable)
				}
				for _, within := range []wpd.ReadOption{wpd.To(3), wpd.Limit(2), wpd.Until(afterFirst)} {
					require.NoError(x, x.strictEnd(log, wpd.Earliest, within))
				}
				x.assertUnconfirmed(1, true)
			})
		})
	}
}

func TestJournalWarnsWhileJournalsAreLost(t *testing.T) {
	t.Parallel()
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(3, wpd.DurabilityJournal)
		x.blockSeal(os.Remove)
		x.assertUnconfirmed(1, true)
		x.assertUnconfirmed(2, true)
		x.Start(0)
		x.put(1, wpd.DurabilityJournal)
		x.assertUnconfirmed(1, false)
	})
}

// A listing describes the journal log, and then waits for another log's index until the takeover has ended.
func TestJournalListingOutlastsTakeover(t *testing.T) {
	t.Parallel()
	for name, hasSuccessor := range map[string]bool{"no new writer": false, "a new writer answers": true} {
		t.Run(name, func(t *testing.T) {
			inJournaled(t, 3, nil, func(x *journaled) {
				sealed := x.sealedLog("b", 1)
				slowIndex := x.Node(1).Faults.Add(blobtest.Fault{Prefix: fragment.IndexPrefix(sealed), Hang: true})
				x.moveTo(0)
				x.put(3, wpd.DurabilityJournal)
				require.NoError(x, x.writer.Close())
				epoch := x.chain().Epoch
				var page []wpd.LogInfo
				var listing sync.WaitGroup
				listing.Go(func() {
					for info, err := range x.Node(1).Client().Logs(x.soon(), "") {
						assert.NoError(x, err)
						page = append(page, info)
					}
				})
				time.Sleep(2 * time.Second)
				require.NotZero(x, slowIndex.Hits())

				x.Kill(0)
				x.awaitSeal(epoch)
				if hasSuccessor {
					x.moveTo(2)
				}
				slowIndex.Remove()
				slowIndex.Release()
				listing.Wait()
				require.Len(x, page, 2)
				require.EqualValues(x, 4, page[0].Tail)
				require.False(x, page[0].TailUnconfirmed)
			})
		})
	}
}

// sealedLog writes a bucket log at a node, and returns its chain. That node restarts, so it has nothing of the chain in its cache.
func (x *journaled) sealedLog(name string, node int) fragment.Epoch {
	log, err := x.Node(node).Client().Create(x.soon(), name, wpd.LogConfig{})
	require.NoError(x, err)
	_, err = x.Node(node).Node().MoveLog(x.soon(), name, x.Node(node).Name)
	require.NoError(x, err)
	w, err := log.Writer(x.soon())
	require.NoError(x, err)
	_, err = w.Append(x.soon(), []byte("1"))
	require.NoError(x, err)
	require.NoError(x, w.Close())
	info, err := log.Info(x.soon())
	require.NoError(x, err)
	x.Kill(node)
	x.awaitSeal(info.Epoch)
	x.Start(node)
	x.AwaitReady()
	time.Sleep(time.Second) // each node has heard of the others' leases
	return info.Epoch
}

func TestJournalMovesWithoutWarnings(t *testing.T) {
	t.Parallel()
	inJournaled(t, 3, nil, func(x *journaled) {
		var readers sync.WaitGroup
		var done atomic.Bool
		defer readers.Wait()
		defer done.Store(true)
		for _, i := range []int{1, 2} {
			readers.Go(func() {
				for !done.Load() {
					assert.NoError(x, x.strictEnd(x.at(i), wpd.Earliest))
					x.assertUnconfirmed(i, false)
					time.Sleep(10 * time.Millisecond)
				}
			})
		}
		for _, to := range []int{1, 2, 0} {
			x.moveTo(to)
			_, err := x.send().Wait(x.soon())
			require.NoError(x, err)
		}
		x.Stop(0)
	})
}
