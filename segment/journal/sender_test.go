package journal_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/segment/journal/journaltest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// node is a member that can be slow, restart and fall silent.
type node struct {
	options journal.Options
	store   atomic.Pointer[journal.Store]
	delay   atomic.Int64 // of each sync and each fence
	silent  atomic.Bool  // new calls get no answer
}

func (n *node) Replicate(ctx context.Context, e fragment.Epoch, src journal.Source) error {
	if n.silent.Load() {
		return errors.New("unreachable")
	}
	return n.store.Load().Replicate(ctx, e, src)
}

func (n *node) Fence(ctx context.Context, e fragment.Epoch, progress journal.Progress) (journal.Held, error) {
	if n.silent.Load() {
		<-ctx.Done()
		return journal.Held{}, ctx.Err()
	}
	time.Sleep(time.Duration(n.delay.Load()))
	return n.store.Load().Fence(ctx, e, progress)
}

func (n *node) restart(t *testing.T) { n.store.Store(restart(t, n.store.Load(), n.options)) }

func (n *node) wipe(t *testing.T) {
	require.NoError(t, n.store.Load().Close())
	require.NoError(t, os.RemoveAll(n.options.Dir))
	n.restart(t)
}

// chain is a writer with its members.
type chain struct {
	*journal.Sender
	nodes     []*node
	members   []journal.Member
	maxBytes  int
	sent      uint64
	committed atomic.Uint64
	failed    sync.Map // errors by member
}

func newChain(t *testing.T, members, maxBytes int, silent ...int) *chain {
	c := &chain{maxBytes: maxBytes}
	for range members {
		n := &node{options: journaltest.Options(t)}
		n.options.Write = func(write func() error) error {
			time.Sleep(time.Duration(n.delay.Load()))
			return write()
		}
		n.store.Store(journaltest.Open(t, n.options))
		c.nodes, c.members = append(c.nodes, n), append(c.members, n)
	}
	for _, i := range silent {
		c.nodes[i].silent.Store(true)
	}
	c.Sender = c.nodes[0].store.Load().NewSender(journal.SenderConfig{
		Epoch: epoch, Members: c.members,
		Committed: func(seq uint64) {
			if before := c.committed.Swap(seq); before >= seq {
				t.Errorf("committed %d after %d", seq, before)
			}
		},
		Failed: func(member int, err error) { c.failed.Store(member, err) },
	})
	t.Cleanup(c.Close)
	return c
}

func (c *chain) send(n int) {
	for range n {
		r := journaltest.Record(c.sent+1, perFragment, c.maxBytes)
		c.sent = c.Send(r.Fragment, r.Head, r.Body)
	}
}

func (c *chain) recover(t *testing.T) (journal.Held, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	held, err := journal.Recover(ctx, epoch, c.members)
	require.NoError(t, journaltest.Check(held, perFragment, c.maxBytes))
	return held, err
}

func TestCommitWaitsForMajority(t *testing.T) {
	for members, want := range map[int]time.Duration{1: time.Second, 2: 2 * time.Second, 3: 2 * time.Second} {
		bubble.Test(t, func(t *testing.T) {
			c := newChain(t, members, small)
			c.send(1)
			synctest.Wait()
			for i, n := range c.nodes {
				n.delay.Store(int64(i+1) * int64(time.Second))
			}
			c.send(1)
			time.Sleep(want - 1)
			synctest.Wait()
			require.EqualValues(t, 1, c.committed.Load())
			time.Sleep(time.Nanosecond)
			synctest.Wait()
			require.EqualValues(t, 2, c.committed.Load())
			require.Equal(t, want, c.nodes[0].store.Load().Stats().OldestAge)
		})
	}
}

// The writer's own disk is a member like any other: neither commits nor Close wait for it.
func TestHungDiskOfTheWriter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newChain(t, 3, small)
		synctest.Wait()
		own := c.nodes[0].store.Load()
		require.Zero(t, own.Delay())
		c.nodes[0].delay.Store(int64(time.Hour))
		c.send(3)
		time.Sleep(time.Minute)
		require.EqualValues(t, 3, c.committed.Load())
		c.Close()
		require.Equal(t, time.Minute, own.Delay())
		require.Zero(t, c.nodes[1].store.Load().Delay())

		c.nodes[0].delay.Store(0)
		time.Sleep(time.Hour)
		require.Zero(t, own.Delay())
	})
}

// A chain that no log uses must not look like an outage of the bucket.
func TestEmptyRecordHasNoAge(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newChain(t, 1, small)
		store := c.nodes[0].store.Load()
		c.Send(1, []byte{0}, nil)
		time.Sleep(time.Hour)
		require.Zero(t, store.Stats().OldestAge)
		c.Send(1, []byte{1}, []byte("entry"))
		time.Sleep(time.Second)
		require.Equal(t, time.Second, store.Stats().OldestAge)
	})
}

func TestLaggingMemberRestarts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newChain(t, 3, small, 2)
		c.send(10)
		time.Sleep(time.Second)
		require.EqualValues(t, 10, c.committed.Load())
		lagging := c.Status()[2]
		require.Equal(t, time.Second, lagging.Stalled)
		require.ErrorContains(t, lagging.Err, "unreachable")

		c.Uploaded(2)
		mine := c.Held()
		require.NoError(t, journaltest.Check(mine, perFragment, small))
		require.EqualValues(t, mine.Records[0].Size()+mine.Records[1].Size()-2*journal.PrefixBytes, c.nodes[0].store.Load().Stats().PendingBytes)
		c.nodes[2].silent.Store(false)
		time.Sleep(time.Second)
		require.Equal(t, journal.MemberStatus{Connected: true, Held: 10}, c.Status()[2])
		for _, n := range c.nodes {
			require.Len(t, fence(t, n, small).Records, 2)
		}

		c.send(1)
		synctest.Wait()
		require.EqualValues(t, 10, c.committed.Load())
		err, _ := c.failed.Load(1)
		require.ErrorIs(t, err.(error), journal.ErrFenced)
	})
}

// TestRecover: the records are on the writer and on member 1. Member 2 has none, and answers first.
func TestRecover(t *testing.T) {
	for name, test := range map[string]struct {
		fault  func(*testing.T, *chain)
		last   uint64
		intact int // 0: enough
	}{
		"the writer is dead": {last: 3, fault: func(*testing.T, *chain) {}},
		"its peer is silent": {last: 0, intact: 1, fault: func(_ *testing.T, c *chain) { c.nodes[1].silent.Store(true) }},
		"its peer is wiped":  {last: 0, intact: 1, fault: func(t *testing.T, c *chain) { c.nodes[1].wipe(t) }},
		"the other is gone":  {last: 3, intact: 1, fault: func(_ *testing.T, c *chain) { c.nodes[2].silent.Store(true) }},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newChain(t, 3, small, 2)
				c.send(3)
				synctest.Wait()
				require.EqualValues(t, 3, c.committed.Load())
				c.Close()
				c.nodes[0].silent.Store(true)
				c.nodes[1].delay.Store(int64(time.Second))
				c.nodes[2].silent.Store(false)
				test.fault(t, c)
				began := time.Now()
				held, err := c.recover(t)
				require.Equal(t, test.last, held.Last)
				require.Equal(t, test.intact == 0, held.Intact)
				if test.intact == 0 {
					require.NoError(t, err)
					require.Less(t, time.Since(began), time.Minute, "it does not wait for the dead")
					return
				}
				var few *journal.TooFewError
				require.ErrorAs(t, err, &few)
				require.Equal(t, []int{test.intact, 2}, []int{few.Intact, few.Need})
				require.ErrorIs(t, few.Problems[0], context.DeadlineExceeded)
				require.Equal(t, name == "its peer is wiped", errors.Is(few.Problems[1], journal.ErrDamaged))
			})
		})
	}
}

// TestRandomHistories recovers while the writer goes on. Whatever it ever commits is recovered.
func TestRandomHistories(t *testing.T) {
	for seed := range testenv.Pick[uint64](25, 1000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(seed, 0))
				c := newChain(t, 3, []int{small, 60 << 10}[seed%2])
				var uploaded uint64
				for range 60 {
					switch n := c.nodes[rnd.IntN(3)]; rnd.IntN(8) {
					case 0:
						n.restart(t)
					case 1:
						n.delay.Store(rnd.Int64N(int64(30 * time.Millisecond)))
					case 2:
						uploaded = c.committed.Load() / perFragment
						c.Uploaded(uploaded)
					default:
						c.send(1 + rnd.IntN(3))
					}
					time.Sleep(time.Duration(rnd.Int64N(int64(10 * time.Millisecond))))
				}
				if n := c.nodes[rnd.IntN(3)]; rnd.IntN(2) == 0 {
					n.wipe(t)
				} else {
					n.silent.Store(true)
				}
				c.send(2)
				held, err := c.recover(t)
				require.NoError(t, err)
				c.send(2)
				time.Sleep(time.Minute)
				require.Positive(t, c.committed.Load())
				require.LessOrEqual(t, c.committed.Load(), held.Last)
				require.LessOrEqual(t, held.Uploaded, uploaded)
			})
		})
	}
}
