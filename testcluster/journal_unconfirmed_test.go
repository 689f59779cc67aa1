package testcluster

import (
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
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
	for info, err := range x.Node(node).Client().Logs(x.soon(), "") {
		assert.NoError(x, err)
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
					require.Equal(x, short, x.strictEnd(log, from))
				}
				for _, beyond := range []wpd.ReadOption{wpd.To(4), wpd.Limit(3), wpd.Until(time.Now()), wpd.CountOnly()} {
					require.Equal(x, short, x.strictEnd(log, wpd.Earliest, beyond))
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
