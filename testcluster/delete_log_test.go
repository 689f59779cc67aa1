package testcluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// A writer that is paused may carry out a deletion after another node has taken its log. The deletion must
// succeed all the same, and no node may acknowledge an append after it.
func TestDeleteDuringTakeover(t *testing.T) {
	t.Parallel()
	for i := range uint64(testenv.Scale(1, 2)) {
		seed := *seedFlag + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				link := Link{Delay: time.Millisecond, Jitter: 20 * time.Millisecond}
				d := &deletions{Cluster: New(t, 3, WithSeed(seed), WithLinks(link, link)), t: t, rnd: rand.New(rand.NewPCG(seed, 0))}
				for _, i := range d.All() {
					d.dialled = append(d.dialled, d.Dial("deleter", i))
				}
				for round := 0; d.overtaken < 8 && !t.Failed(); round++ {
					require.Less(t, round, 200, "only %d deletions were overtaken by a takeover", d.overtaken)
					d.round(fmt.Sprint("log-", round))
				}
			})
		})
	}
}

// deletions creates logs, and deletes each while its writer is paused.
type deletions struct {
	*Cluster
	t         *testing.T
	rnd       *rand.Rand
	dialled   []*wpd.Client // one for each node
	overtaken int           // deletions that were still waiting when another node had acknowledged an append
}

func (d *deletions) upTo(most time.Duration) time.Duration {
	return time.Duration(d.rnd.Int64N(int64(most)))
}

func (d *deletions) round(name string) {
	d.AwaitReady()
	ctx, cancel := context.WithTimeout(d.t.Context(), 2*time.Minute)
	defer cancel()
	through := d.rnd.IntN(3)
	log, err := d.Node(through).Client().Create(ctx, name, wpd.LogConfig{})
	require.NoError(d.t, err)
	var out *wpd.Writer
	d.Await("a node that takes the log", func() bool { // earlier pauses may have left none
		out, err = log.Writer(ctx)
		if errors.Is(err, wpd.ErrUnavailable) {
			d.t.Log(err)
			return false
		}
		return true
	})
	require.NoError(d.t, err)
	_, err = out.Append(ctx, []byte("entry"))
	require.NoError(d.t, err)
	writer := d.Writer(name)

	var deleted atomic.Bool
	var acks atomic.Int64
	var clients sync.WaitGroup
	defer clients.Wait()
	clients.Go(func() {
		for {
			isLate := deleted.Load()
			if _, err := out.Append(ctx, []byte("entry")); err != nil {
				assert.ErrorIs(d.t, err, wpd.ErrDeleted, name)
				_ = out.Close() // it repeats the error
				return
			}
			assert.False(d.t, isLate, "%s took an append after its deletion", name)
			acks.Add(1)
			time.Sleep(100 * time.Millisecond)
		}
	})

	pause := d.upTo(2 * leaseTTL)
	deleter := []*wpd.Client{d.Node(writer).Client(), d.Node(d.rnd.IntN(3)).Client(), d.dialled[d.rnd.IntN(3)]}[d.rnd.IntN(3)]
	deleteAt := d.upTo([]time.Duration{100 * time.Millisecond, pause}[d.rnd.IntN(2)])
	clients.Go(func() {
		time.Sleep(deleteAt)
		err := deleter.Delete(ctx, name)
		if err != nil && assert.ErrorIs(d.t, err, wpd.ErrUncertain, name) {
			if err = d.Client().Delete(ctx, name); err != nil {
				assert.ErrorIs(d.t, err, wpd.ErrNotFound, name)
			}
		}
		deleted.Store(err == nil)
	})

	time.Sleep(d.upTo(100 * time.Millisecond))
	d.Pause(writer)
	time.Sleep(time.Second) // for acknowledgements that are under way
	before := acks.Load()
	time.Sleep(pause)
	if acks.Load() > before && !deleted.Load() {
		d.overtaken++
	}
	d.Resume(writer)
}

// The node that has taken a log over may hear of its deletion later than the former writer, which carries it out.
func TestDeleteWaitsForNextWriter(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := New(t, 3)
		leader := c.Leader()
		old, next := (leader+1)%3, (leader+2)%3
		log, err := c.Node(next).Client().Create(ctx, "a", wpd.LogConfig{})
		require.NoError(t, err)
		out, err := log.Writer(ctx)
		require.NoError(t, err)
		appendOne := func() error {
			_, err := out.Append(ctx, []byte("entry"))
			return err
		}
		moveTo := func(i int) {
			_, err := c.Node(leader).Node().MoveLog(ctx, "a", c.Node(i).Name)
			require.NoError(t, err)
			require.NoError(t, appendOne())
		}
		moveTo(old)

		c.Pause(old)
		require.NoError(t, appendOne())
		moveTo(next)
		deleted := make(chan error, 1)
		go func() { deleted <- c.Node(old).Client().Delete(ctx, "a") }()
		c.CutPort(Stalled, c.Node(leader).Name, c.Node(next).RaftAddr())
		synctest.Wait()
		c.Resume(old)
		c.Await("the deletion at the former writer", func() bool {
			_, err := c.Node(old).Client().Log(ctx, "a")
			return errors.Is(err, wpd.ErrNotFound)
		})
		synctest.Wait()
		require.Empty(t, deleted, "the deletion has returned before the next writer knew of it")

		c.Heal()
		require.NoError(t, <-deleted)
		require.ErrorIs(t, appendOne(), wpd.ErrDeleted)
		_ = out.Close() // it repeats the error
	})
}

// writtenAt creates the log "a" at a node, and returns a writer that appends through another.
func writtenAt(t *testing.T, c *Cluster, writer, through int) *wpd.Writer {
	log, err := c.Node(through).Client().Create(t.Context(), "a", wpd.LogConfig{})
	require.NoError(t, err)
	_, err = c.Node(through).Node().MoveLog(t.Context(), "a", c.Node(writer).Name)
	require.NoError(t, err)
	out, err := log.Writer(t.Context())
	require.NoError(t, err)
	_, err = out.Append(t.Context(), []byte("entry"))
	require.NoError(t, err)
	return out
}

func awaitDeletionAt(t *testing.T, c *Cluster, i int) {
	c.Await("the deletion", func() bool {
		_, err := c.Node(i).Client().Log(t.Context(), "a")
		return errors.Is(err, wpd.ErrNotFound)
	})
}

// The former writer deletes the log, and fails before it has told the next one. The node that sent it the deletion
// has missed the takeover.
func TestDeleteWhoseNodeFails(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := New(t, 3, WithConfig(func(_ int, c *node.Config) { c.Cluster.Voters = 3 }))
		old, next, sender := c.Add(), c.Add(), c.Add() // they do not vote, so all of them may lag
		c.AwaitReady()
		leader := c.Leader()
		require.NoError(t, writtenAt(t, c, old, sender).Close())
		log, err := c.Node(next).Client().Log(ctx, "a")
		require.NoError(t, err)

		replicate := func(to int, how Cutting) {
			require.NoError(t, c.Net.CutPort(how, c.Node(leader).Name, c.Node(to).RaftAddr()))
		}
		replicate(sender, Broken)
		replicate(old, Broken)
		c.Net.Cut(Stalled, c.Node(old).Name, c.Node(leader).Name)
		deleted := make(chan error, 1)
		go func() { deleted <- c.Node(sender).Client().Delete(ctx, "a") }()
		time.Sleep(10 * time.Millisecond) // the writer has proposed the deletion, which the cut holds back
		c.Pause(old)
		c.Await("the takeover", func() bool {
			info, err := log.KnownInfo(ctx)
			return err == nil && info.Writer == ""
		})
		_, err = c.Node(leader).Node().MoveLog(ctx, "a", c.Node(next).Name) // the leader might choose the sender
		require.NoError(t, err)
		out, err := log.Writer(ctx)
		require.NoError(t, err)
		_, err = out.Append(ctx, []byte("entry"))
		require.NoError(t, err)

		replicate(next, Broken)
		c.Net.Mend(c.Node(old).Name, c.Node(leader).Name)
		c.Resume(old)
		awaitDeletionAt(t, c, leader)
		c.Kill(old)
		replicate(sender, Whole)
		awaitDeletionAt(t, c, sender)
		_, err = out.Append(ctx, []byte("entry"))
		require.NoError(t, err, "the next writer does not know of the deletion yet")

		time.Sleep(time.Second)
		require.Empty(t, deleted, "the deletion has returned before the next writer knew of it")

		replicate(next, Whole)
		require.NoError(t, <-deleted)
		_, err = out.Append(ctx, []byte("entry"))
		require.ErrorIs(t, err, wpd.ErrDeleted)
		_ = out.Close() // it repeats the error
	})
}

// The writer deletes its log, and dies before it answers. The deletion succeeds as soon as that node is taken over.
func TestDeleteWhoseAnswerIsLost(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := New(t, 3, WithLinks(Link{Delay: 20 * time.Millisecond}, Link{}))
		leader := c.Leader()
		writer := (leader + 1) % 3
		require.NoError(t, writtenAt(t, c, writer, leader).Close())
		deleted := make(chan error, 1)
		go func() { deleted <- c.Node(leader).Client().Delete(t.Context(), "a") }()
		time.Sleep(50 * time.Millisecond) // the writer's proposal has reached the leader
		c.Kill(writer)
		killed := time.Now()
		awaitDeletionAt(t, c, leader)
		require.Empty(t, deleted, "the answer was not lost")
		require.NoError(t, <-deleted)
		require.Less(t, time.Since(killed), leaseTTL)
	})
}

// The deletion of a topic knows its last writers. It waits for the takeover of one that it cannot tell.
func TestDeleteTopicOfDeadWriter(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := New(t, 3)
		leader := c.Leader()
		writer := (leader + 1) % 3
		require.NoError(t, writtenAt(t, c, writer, leader).Close())
		admin, err := client.DialAdmin(t.Context(), client.Config{Addrs: []string{c.Node(leader).Addr()}, Dialer: c.Net.Host(ClientHost).Dial})
		require.NoError(t, err)
		defer admin.Close()
		c.Kill(writer)
		time.Sleep(10 * time.Millisecond) // the connection to it is known to be broken
		require.NoError(t, admin.DeleteTopic(t.Context(), "a", 0))
	})
}

// Only a deletion whose answer is lost asks other nodes than the writer.
func TestDeleteBesideSilentNode(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := New(t, 3)
		leader := c.Leader()
		require.NoError(t, writtenAt(t, c, (leader+1)%3, leader).Close())
		c.Pause((leader + 2) % 3)
		began := time.Now()
		require.NoError(t, c.Node(leader).Client().Delete(t.Context(), "a"))
		require.Less(t, time.Since(began), 200*time.Millisecond)
	})
}
