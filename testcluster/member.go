package testcluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
)

// Node is one node of a [Cluster]: its name, its disk, its way to the store, and
// one life after the other.
type Node struct {
	Name string // n1, n2, …
	// Dir is its data directory.
	Dir string
	// Faults lies between the node and the store, in all its lives. What it
	// holds back may land after the node is gone.
	Faults *blobtest.Faults
	// Disk is what Dir lies on.
	Disk *Disk
	// Clock is the node's.
	Clock *Clock

	cluster *Cluster
	index   int
	expect  int  // nodes that found the cluster with this one; 0: it joins
	removed bool // guarded by the cluster's lock

	store        blobstore.Raw // Faults, behind the wrapper of WithNodeStore
	storeOptions *blobstore.Options

	mu   sync.Mutex // guards what follows
	life *life      // the last one; nil: it was never started
}

// life is one life of a node: a process, but for its memory.
type life struct {
	host *Host
	dead context.Context // ends when it is killed
	kill context.CancelFunc
	node *node.Node    // nil until it is open
	gone chan struct{} // closed once nothing of it is left
	// stopping counts the calls of Close that Stop has begun. A second Close would wait for the first on a
	// mutex, which stops a bubble's clock.
	stopping sync.WaitGroup
}

func newNode(c *Cluster, i, expect int) *Node {
	name := fmt.Sprintf("n%d", i+1)
	c.Net.Host(name) // has an address from now on, which others may ask for
	n := &Node{
		Name: name, Dir: filepath.Join(c.dir, name), Faults: blobtest.NewFaults(c.checked),
		Disk: newDisk(), Clock: new(Clock),
		cluster: c, index: i, expect: expect,
	}
	n.store = n.Faults
	n.storeOptions = new(c.opts.bucketOptions())
	if c.opts.nodeStore != nil {
		n.store = c.opts.nodeStore(i, n.Faults, n.storeOptions)
	}
	return n
}

// Addr is where clients dial the node.
func (n *Node) Addr() string { return fmt.Sprintf("%s:%d", n.Name, portGRPC) }

// Node is the node as it runs; nil while it does not. Safe for concurrent use.
func (n *Node) Node() *node.Node {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.life == nil || n.life.dead.Err() != nil {
		return nil
	}
	return n.life.node
}

// Client returns the node's in-process client. Its calls always go to this node. Client fails
// the test if the node does not run.
func (n *Node) Client() *wpd.Client {
	n.cluster.t.Helper()
	up := n.Node()
	if up == nil {
		n.cluster.t.Fatalf("testcluster: %s does not run", n.Name)
	}
	return up.Client()
}

// Start starts the node, and returns its error if it refuses to. Safe for
// concurrent use.
func (n *Node) Start(ctx context.Context) error {
	n.mu.Lock()
	last := n.life
	if last != nil && last.dead.Err() == nil {
		n.mu.Unlock()
		return errors.New("it runs already")
	}
	l := &life{gone: make(chan struct{})}
	l.dead, l.kill = context.WithCancel(context.Background())
	n.life = l
	n.mu.Unlock()
	if last != nil {
		<-last.gone // it has the data directory until then
	}
	n.mu.Lock()
	l.host = n.cluster.Net.Host(n.Name)
	n.mu.Unlock()
	up, err := n.open(ctx, l)
	if err != nil {
		l.end(nil)
		return err
	}
	n.mu.Lock()
	l.node = up
	killed := l.dead.Err() != nil
	n.mu.Unlock()
	n.cluster.came(n)
	if killed { // Kill ran before l.node was set, so it did not close the node
		l.end(up)
		return ErrCut
	}
	return nil
}

func (n *Node) open(ctx context.Context, l *life) (*node.Node, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.dead, func() { cancel(ErrCut) })()
	c := n.cluster
	logger := c.journal.logger(n.Name, slog.LevelInfo, c.opts.logger)
	conf := node.Config{
		Name: n.Name, DataDir: n.Dir, Logger: logger,
		Store:        l.bucket(StoreHost, n.store, *n.storeOptions, logger),
		CloseTimeout: 10 * time.Second,
		// A bubble's time stands still while a disk writes: a year of commands
		// would take as long as the disk likes, and no test here turns off its power.
		NoSync:    inBubble(),
		Write:     func(write func() error) error { return n.Disk.write(l, write) },
		FreeSpace: n.Disk.freeSpace,
		Wall:      n.Clock.now,
	}
	if err := n.wire(&conf, l.host); err != nil {
		return nil, err
	}
	if err := n.secure(&conf); err != nil {
		return nil, err
	}
	if c.opts.keyStore != nil {
		store := l.bucket(StoreHost, c.opts.keyStore, c.opts.bucketOptions(), logger)
		conf.Encryption = node.EncryptionConfig{Store: store, MasterKey: masterKey}
	}
	if c.opts.journalStores != nil {
		stores := c.opts.journalStores(n.index)
		for _, host := range slices.Sorted(maps.Keys(stores)) {
			conf.JournalStores = append(conf.JournalStores, l.bucket(host, stores[host], c.opts.bucketOptions(), logger))
		}
	}
	if c.opts.config != nil {
		c.opts.config(n.index, &conf)
	}
	return node.Open(ctx, conf)
}

// bucket returns a bucket whose requests cross the network to a host, and end with the life.
func (l *life) bucket(to string, raw blobstore.Raw, o blobstore.Options, logger *slog.Logger) *blobstore.Bucket {
	o.Logger = logger
	return blobstore.New(&line{raw: raw, to: to, host: l.host, dead: l.dead}, o)
}

// Kill disconnects the node from everything and drops it: see [Cluster.Kill]. What is
// left of it in this process ends by itself. It returns false if the node does not
// run. Safe for concurrent use.
func (n *Node) Kill() bool {
	n.mu.Lock()
	l := n.life
	if l == nil || l.dead.Err() != nil {
		n.mu.Unlock()
		return false
	}
	l.kill()
	if l.host != nil {
		l.host.Unplug()
	}
	up := l.node
	n.mu.Unlock()
	if up != nil {
		go l.end(up)
	}
	return true // if the node is not open yet, Start ends it
}

// end ends what is left of a life.
func (l *life) end(up *node.Node) {
	defer close(l.gone)
	l.kill()
	l.host.Unplug()
	if up == nil {
		return
	}
	dead, cancel := context.WithCancel(context.Background())
	cancel()
	_ = up.Logs().Close(dead) // gives up at once, as it must
	l.stopping.Wait()
	_ = up.Close() // it can't do what it wants to
}

// Stop stops the node in good order: what it writes is handed over.
func (n *Node) Stop() error {
	n.mu.Lock()
	l := n.life
	if l == nil || l.dead.Err() != nil || l.node == nil {
		n.mu.Unlock()
		return errors.New("it does not run")
	}
	l.stopping.Add(1)
	n.mu.Unlock()
	err := l.node.Close()
	l.stopping.Done()
	n.mu.Lock()
	killed := l.dead.Err() != nil
	l.kill()
	n.mu.Unlock()
	if killed {
		return ErrCut
	}
	l.host.Unplug()
	close(l.gone)
	return err
}

// end ends the node for good.
func (n *Node) end() {
	n.Kill()
	n.mu.Lock()
	l := n.life
	n.mu.Unlock()
	if l != nil {
		<-l.gone
	}
	_ = n.Faults.Close() // the store below stays open
}

// rest waits until nothing of the last life has the data directory.
func (n *Node) rest() error {
	n.mu.Lock()
	l := n.life
	n.mu.Unlock()
	switch {
	case l == nil:
		return nil
	case l.dead.Err() == nil:
		return errors.New("it runs")
	}
	<-l.gone
	return nil
}

// came notes that a node is a member, whatever it was before.
func (c *Cluster) came(n *Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n.removed = false
}

// Wipe empties the data directory of a node that does not run.
func (c *Cluster) Wipe(i int) {
	c.t.Helper()
	c.each([]int{i}, "wipe", (*Node).Wipe)
	c.hit("wipe", 1)
}

// Wipe empties the data directory, unless the node runs. Safe for concurrent use.
func (n *Node) Wipe() error {
	if err := n.rest(); err != nil {
		return err
	}
	return os.RemoveAll(n.Dir)
}

// SaveDir copies the data directory of a node that does not run, for
// RestoreDir.
func (c *Cluster) SaveDir(i int) (saved string) {
	c.t.Helper()
	c.each([]int{i}, "save directory of", func(n *Node) error {
		if err := n.rest(); err != nil {
			return err
		}
		c.mu.Lock()
		saved = filepath.Join(c.dir, fmt.Sprintf("%s-saved-%d", n.Name, c.rnd.Uint64()))
		c.mu.Unlock()
		return os.CopyFS(saved, os.DirFS(n.Dir))
	})
	return saved
}

// RestoreDir puts a copy of its data directory, or of another node's, in place
// of that of a node that does not run.
func (c *Cluster) RestoreDir(i int, saved string) {
	c.t.Helper()
	c.each([]int{i}, "restore directory of", func(n *Node) error {
		if err := n.rest(); err != nil {
			return err
		}
		if err := os.RemoveAll(n.Dir); err != nil {
			return err
		}
		return os.CopyFS(n.Dir, os.DirFS(saved))
	})
	c.hit("restored-directory", 1)
}
