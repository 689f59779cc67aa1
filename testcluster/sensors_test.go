package testcluster

import (
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// heldDisk lets a test hang the operations of a node.Config hook.
type heldDisk struct {
	answers atomic.Pointer[chan struct{}] // nil: it does not hang
	held    atomic.Int64
}

func (d *heldDisk) do(operation func() error) error {
	if answers := d.answers.Load(); answers != nil {
		d.held.Add(1)
		<-*answers
	}
	return operation()
}

// hang returns the function that ends the fault.
func (d *heldDisk) hang() (release func()) {
	answers := make(chan struct{})
	d.answers.Store(&answers)
	return sync.OnceFunc(func() { close(answers) })
}

// awaitMoveFrom requires that another node writes the log within five seconds, without a restart.
func (x *journaled) awaitMoveFrom(i int, want wpd.Durability) {
	x.Helper()
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		x.put(1, want)
		require.Less(x, time.Since(began), 5*time.Second)
		// A log whose chain was sealed just now has no writer until the next append.
		if w := x.writerOf("a"); w != "" && w != x.Node(i).Name {
			return
		}
	}
}

// takesLogAgain requires that a node whose fault has ended writes the log again, and that nothing was lost.
func (x *journaled) takesLogAgain(i int, want wpd.Durability) {
	x.Helper()
	time.Sleep(20 * time.Second)
	x.moveTo(i)
	x.put(2, want)
	require.Equal(x, i, x.Writer("a"))
	x.requireAll(x.log, wpd.Linearizable())
}

func TestLogLeavesANodeWithABadWayToTheBucket(t *testing.T) {
	t.Parallel()
	faults := map[string]blobtest.Fault{"hangs": {Hang: true}, "fails": {Before: blobtest.ErrFault}, "slow": {Delay: 1500 * time.Millisecond}}
	for name, fault := range faults {
		for _, durability := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
			t.Run(name+"/"+durability.String(), func(t *testing.T) {
				if (name == "hangs") != (durability == wpd.DurabilityJournal) { // one durability for each fault
					testenv.Slow(t)
				}
				config := func(_ int, c *node.Config) {
					c.Log.UploadInterval = 200 * time.Millisecond
				}
				inJournaled(t, 4, config, func(x *journaled) {
					err := x.log.Configure(x.soon(), func(c *wpd.LogConfig) { c.Durability = durability })
					require.NoError(x, err)
					time.Sleep(2 * time.Second)
					x.put(2, durability)
					rule := x.Node(0).Faults.Add(fault)
					x.awaitMoveFrom(0, durability)
					require.Positive(x, rule.Hits())

					// The sick node forwards the appends that still come to it.
					x.writer, err = x.at(0).Writer(x.soon())
					require.NoError(x, err)
					x.put(2, durability)

					rule.Release()
					rule.Remove()
					x.takesLogAgain(0, durability)
				})
			})
		}
	}
}

func TestIdleNodeWithoutBucketIsSick(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := New(t, 3)
		idle := (c.Leader() + 1) % 3
		time.Sleep(time.Minute)
		rule := c.Node(idle).Faults.Add(blobtest.Fault{Hang: true})
		time.Sleep(20 * time.Second)
		require.Positive(t, rule.Hits())
		require.Len(t, cluster.Verdicts(node.MemberOf(c.Node(c.Leader()).Node())), 1)
		rule.Release()
		rule.Remove()
		c.AwaitReady()
	})
}

// The sick node answers within its grace, so only the start of a read tells the client to leave.
func TestReaderLeavesASickNodeThatStillAnswers(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const delay = 1500 * time.Millisecond
		c := New(t, 3, WithConfig(func(_ int, c *node.Config) { c.Log.CacheBytes = -1 }))
		home := (c.Leader() + 1) % 3
		log, err := c.Dial("reader", home).Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)
		out, err := log.Writer(t.Context())
		require.NoError(t, err)
		lsn, err := out.Append(t.Context(), []byte("old"))
		require.NoError(t, err)
		require.NoError(t, out.Close())
		read := func() time.Duration {
			began := time.Now()
			entry, err := log.Get(t.Context(), lsn)
			require.NoError(t, err)
			require.Equal(t, "old", string(entry.Data))
			return time.Since(began)
		}

		hang := c.Node(home).Faults.Add(blobtest.Fault{Hang: true}) // an idle node would not notice a delay
		c.Await("the verdict", func() bool { return len(cluster.Verdicts(node.MemberOf(c.Node(home).Node()))) == 1 })
		slow := c.Node(home).Faults.Add(blobtest.Fault{Delay: delay})
		defer slow.Remove()
		hang.Remove()
		defer hang.Release()
		time.Sleep(10 * time.Second) // the takeover is over
		require.Less(t, read(), health.ReadGrace)
		require.Less(t, read(), delay)
		require.Positive(t, slow.Hits())
	})
}

func TestListShowsNodesWithoutBucketThatAreNotSick(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := New(t, 3)
		leader := c.Leader()
		for _, i := range c.All() {
			if i != leader {
				rule := c.Node(i).Faults.Add(blobtest.Fault{Hang: true})
				defer rule.Release()
				defer rule.Remove()
			}
		}
		time.Sleep(20 * time.Second)
		nodes, err := c.Node(leader).Node().Nodes(t.Context())
		require.NoError(t, err)
		require.Len(t, nodes, 3)
		for i, n := range nodes {
			require.Nil(t, n.GetSick())
			require.Equal(t, i != leader, n.GetBucketFails())
		}
	})
}

func TestLastNodeWithBucketIsNotDrained(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := New(t, 3)
		follower := (c.Leader() + 1) % 3
		for _, i := range c.All() {
			if i != follower {
				rule := c.Node(i).Faults.Add(blobtest.Fault{Hang: true})
				defer rule.Release()
				defer rule.Remove()
			}
		}
		time.Sleep(20 * time.Second)
		last := c.Node(follower)
		err := last.Node().DrainNode(t.Context(), last.Name, func(uint64) error { return nil })
		require.ErrorIs(t, err, wpd.ErrUnavailable)
		require.ErrorContains(t, err, "cannot use the bucket")
	})
}

func TestLogLeavesANodeWhoseJournalDiskHangs(t *testing.T) {
	var disks [4]heldDisk
	inJournaled(t, len(disks), func(i int, c *node.Config) { c.JournalWrite = disks[i].do }, func(x *journaled) {
		x.put(2, wpd.DurabilityJournal)
		release := disks[0].hang()
		defer release()
		x.awaitMoveFrom(0, wpd.DurabilityJournal)
		require.Positive(x, disks[0].held.Load())
		x.requireAll(x.at(0), wpd.Linearizable())

		// Without the verdict, a chain of node 2 or 3 would keep a journal on node 0.
		time.Sleep(time.Second) // all nodes have heard of it
		next := 2
		if x.Writer("a") == next {
			next = 3
		}
		x.moveTo(next)
		x.put(1, wpd.DurabilityJournal)
		s, err := x.Node(0).Node().Status(x.soon())
		require.NoError(x, err)
		require.NotContains(x, x.chain().Journals, s.GetIdentity())

		release()
		x.takesLogAgain(0, wpd.DurabilityJournal)
	})
}

func TestLogLeavesANodeWhoseCacheDiskHangs(t *testing.T) {
	t.Parallel()
	var disks [4]heldDisk
	dir := t.TempDir()
	config := func(i int, c *node.Config) {
		c.CacheDir = filepath.Join(dir, c.Name)
		c.CacheIO = disks[i].do
	}
	inJournaled(t, len(disks), config, func(x *journaled) {
		x.moveTo(1)
		x.put(2, wpd.DurabilityJournal)
		release := disks[0].hang()
		defer release()
		x.moveTo(0)
		x.requireAll(x.at(0)) // node 0 caches what node 1 has written
		x.awaitMoveFrom(0, wpd.DurabilityJournal)
		require.Positive(x, disks[0].held.Load())
		x.requireAll(x.at(0), wpd.Linearizable())

		release()
		x.takesLogAgain(0, wpd.DurabilityJournal)
	})
}
