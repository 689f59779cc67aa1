package testcluster

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
)

// followWithin is what a client or a forwarding node may add to a takeover, the next writer's first request included.
const followWithin = 400 * time.Millisecond

// through returns the log as a client sees it that reaches only one node.
func (x *failover) through(i int) *wpd.Log {
	x.Helper()
	for _, other := range x.All() {
		if other != i {
			x.Net.Cut(Broken, "distant", x.Node(other).Name)
		}
	}
	log, err := x.Dial("distant", i).Log(x.soon(), "a")
	require.NoError(x, err)
	return log
}

// requireFollows pauses the log's writer n1, and requires that call succeeds soon after the seal of its chain.
func (x *failover) requireFollows(call func() error) {
	x.Helper()
	epoch, began := x.info().Epoch, time.Now()
	x.Pause(0)
	sealed := make(chan time.Time, 1)
	go func() {
		for x.Context().Err() == nil && x.chain(1, epoch).State != fsm.ChainSealed {
			time.Sleep(5 * time.Millisecond)
		}
		sealed <- time.Now()
	}()
	require.NoError(x, call())
	done := time.Now()
	seal := <-sealed
	x.Logf("sealed after %v, done after %v", seal.Sub(began), done.Sub(began))
	require.Less(x, done.Sub(seal), followWithin)
	x.Resume(0)
}

func TestAppendsFollowSilentWriter(t *testing.T) {
	t.Parallel()
	paths := map[string]func(x *failover) *wpd.Log{
		"a client":             func(x *failover) *wpd.Log { return x.log },
		"a node's own client":  func(x *failover) *wpd.Log { return x.at(2) },
		"a client of one node": func(x *failover) *wpd.Log { return x.through(2) },
	}
	for name, path := range paths {
		for _, leader := range []int{1, 0} {
			t.Run(fmt.Sprintf("%s, n%d leads", name, leader+1), func(t *testing.T) {
				inFailover(t, 3, leader, wpd.DurabilityBucket, func(x *failover) {
					var err error
					x.writer, err = path(x).Writer(x.soon())
					require.NoError(x, err)
					x.put(2, wpd.DurabilityBucket)
					x.requireFollows(func() error {
						var last *wpd.Pending
						for range 5 {
							last = x.send()
							time.Sleep(30 * time.Millisecond)
						}
						_, err := last.Wait(x.soon())
						return err
					})
					x.requireAll(x.at(1), wpd.Linearizable())
				})
			})
		}
	}
}

// Nothing but the batch in flight tells the forwarding node to look at the log.
func TestLoneForwardedBatchFollows(t *testing.T) {
	inFailover(t, 3, 1, wpd.DurabilityJournal, func(x *failover) {
		var err error
		x.writer, err = x.at(2).Writer(x.soon())
		require.NoError(x, err)
		x.put(1, wpd.DurabilityJournal)
		x.requireFollows(func() error {
			_, err := x.send().Wait(x.soon())
			return err
		})
		x.requireAll(x.at(1), wpd.Linearizable())
	})
}

// The leader still chooses the silent node for some of the new logs.
func TestCallsLeaveNodeThatWasChosenAndIsSilent(t *testing.T) {
	inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
		var logs []*wpd.Log
		for i := range 9 {
			log, err := x.Node(2).Client().Create(x.soon(), fmt.Sprint("new-", i), wpd.LogConfig{})
			require.NoError(x, err)
			logs = append(logs, log)
		}
		x.requireFollows(func() error {
			began := time.Now()
			var opening sync.WaitGroup
			for _, log := range logs {
				opening.Go(func() {
					if w, err := log.Writer(x.soon()); assert.NoError(x, err) {
						assert.NoError(x, w.Close())
					}
				})
			}
			opening.Wait()
			require.Greater(x, time.Since(began), 400*time.Millisecond, "a call went to the silent node")
			return nil
		})
	})
}

// It is not repeated, because the silent node may have carried it out.
func TestUnrepeatableCallEndsWithTakeover(t *testing.T) {
	inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
		log := x.at(2)
		require.NoError(x, log.ReleaseExclusive(x.soon()))
		x.requireFollows(func() error {
			require.ErrorIs(x, log.ReleaseExclusive(x.soon()), wpd.ErrUncertain)
			return nil
		})
	})
}

func TestReadersAndCursorsFollowSilentWriter(t *testing.T) {
	t.Parallel()
	for _, d := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
		t.Run(d.String(), func(t *testing.T) {
			inFailover(t, 3, 1, d, func(x *failover) {
				log := x.at(2)
				r, err := log.Reader(x.soon(), wpd.From(wpd.LSN(x.count)), wpd.Follow())
				require.NoError(x, err)
				_, err = r.Next(x.soon())
				require.NoError(x, err)
				_, err = x.at(0).SetCursor(x.soon(), "c", wpd.From(1))
				require.NoError(x, err)
				x.requireFollows(func() error {
					x.send()
					_, err := r.Next(x.soon())
					if err == nil {
						_, err = log.Cursor(x.soon(), "c")
					}
					return err
				})
				require.NoError(x, r.Close())
			})
		})
	}
}
