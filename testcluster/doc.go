// Package testcluster runs real nodes on faulty stores and networks, and checks what is
// read back against what was acknowledged. It is for the tests of wpd and of programs that
// use it. No production code imports it.
//
// # A cluster in a test
//
// [New] starts nodes in this process, on an in-memory bucket and network. They run the same
// code as wpd serve.
//
//	func TestOrdersSurvive(t *testing.T) {
//		c := testcluster.New(t, 3)
//		log, err := c.Client().Create(t.Context(), "orders", wpd.LogConfig{})
//		…
//		c.Kill(c.Writer("orders"))  // SIGKILL; the others take over
//		…
//		c.Partition(c.Names(0), c.Names(1, 2))
//		…
//		c.Heal()
//	}
//
// A cluster works in real time or in a testing/synctest bubble, where waiting takes no time.
// In a bubble, call New inside the bubble, and connect with [Cluster.Dial] or
// [Cluster.Client] instead of TCP.
//
// # Faults
//
//   - Nodes: [Cluster.Kill], [Cluster.Stop], [Cluster.Start], [Cluster.Pause],
//     [Cluster.Resume], [Cluster.Add] and [Cluster.Remove].
//   - The network between nodes, clients and the store: [Cluster.Partition], [Cluster.Cut]
//     and [Cluster.Heal]. [Cluster.Net] delays, drops and duplicates packets, and counts what
//     it affected.
//   - The store: each [Node]'s Faults fail, delay or hold back requests, and lose responses.
//     [WithNodeStore] adds a wrapper of your own for each node.
//   - Disks: [Cluster.Wipe], [Cluster.SaveDir] and [Cluster.RestoreDir]. Each Node's Disk can
//     fill up, fail, or lose unsynced data.
//   - Clocks: each Node's Clock.
//
// Package sim injects all of these at random.
//
// A killed or paused node is still in this process. A killed node is disconnected from
// everything at once, although messages that it already sent may arrive. It may still write
// to its own disk while it shuts down, as if it had died a moment later. A paused node is
// equally silent, but its clocks and timers keep running, unlike those of a stopped process.
//
// In real time, a memberlist probe may outlive its node by a few seconds. A test that checks
// for leaked goroutines must ignore it:
//
//	goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probe")
//
// # Checking the results
//
// A [Ledger] records every append: the intent before it is sent, and the outcome afterwards.
// [Load] is a workload that keeps a ledger. Each of its entries carries its run, log, producer,
// sequence, nonce and checksum, so it can be traced to its append. [Check] compares what was
// read with a ledger. [Cluster.Audit] does that after all faults have ended: through every
// node, through a new node with an empty disk, and from the bucket alone. A run fails if too
// little was acknowledged, or if a requested fault had no effect.
//
// Nodes compact and collect in the background. At every delete, a [Cluster] checks that neither
// the current metadata nor the two newest checkpoints need the object, and fails the test if they do.
//
// # Building blocks
//
// [Switch] is the in-memory network. It fits any program that accepts dial and listen
// functions. [World] keeps a single node's disk and store across restarts. [Network] lets
// clients dial that node, and breaks their connections at chosen bytes. A ledger can be written
// to a file or a pipe so that it outlives a killed process, and [Ledger.Replay] reads it back.
package testcluster
