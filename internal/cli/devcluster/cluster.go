package devcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// Cluster is a cluster that a benchmark makes for itself: each node in a
// process of its own, on one machine, on a directory.
type Cluster struct {
	Dir     string
	Objects string        // the directory of the bucket
	Wait    time.Duration // bounds Restart and Settled; at first StartWait
	Nodes   []*Node
	log     *LineWriter // of the nodes; what they say is told if something fails
	said    *TailBuffer

	Client *wpd.Client
	Admin  *client.Admin
}

// StartWait is how long nodes may take to find each other.
const StartWait = time.Minute

// Start starts n nodes below dir, after it has called change with each. Close must follow.
func Start(ctx context.Context, dir string, n int, change func(x *Node)) (*Cluster, error) {
	return start(ctx, dir, n, false, change)
}

// StartStateless is Start for one stateless node.
func StartStateless(ctx context.Context, dir string, change func(x *Node)) (*Cluster, error) {
	return start(ctx, dir, 1, true, change)
}

func start(ctx context.Context, dir string, n int, stateless bool, change func(x *Node)) (_ *Cluster, err error) {
	c := &Cluster{Wait: StartWait, said: &TailBuffer{Most: 64 << 10}}
	c.log = &LineWriter{W: c.said}
	if c.Dir, err = os.MkdirTemp(dir, "wpd-bench-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(c.Blame(err), c.Close())
		}
	}()
	base, err := FreePorts(PortSpacing * n)
	if err != nil {
		return nil, err
	}
	plan := Plan{Listen: net.JoinHostPort("127.0.0.1", strconv.Itoa(base)), Dir: c.Dir, LogLevel: "warn", Stateless: stateless}
	c.Objects = plan.bucket()
	if c.Nodes, err = plan.Nodes(n); err != nil {
		return nil, err
	}
	for _, x := range c.Nodes {
		change(x)
		if err := x.Start(c.log); err != nil {
			return nil, err
		}
	}
	for _, x := range c.Nodes {
		if err := x.await(ctx, c.Wait); err != nil {
			return nil, err
		}
	}
	if c.Client, err = wpd.Dial(ctx, c.Addrs()); err != nil {
		return nil, err
	}
	c.Admin, err = client.DialAdmin(ctx, client.Config{Addrs: strings.Split(c.Addrs(), ",")})
	return c, err
}

func (c *Cluster) Addrs() string {
	var all []string
	for _, x := range c.Nodes {
		all = append(all, x.GRPC)
	}
	return strings.Join(all, ",")
}

// Blame adds what the nodes said last to an error.
func (c *Cluster) Blame(err error) error {
	if said := c.said.String(); said != "" {
		return fmt.Errorf("%w; the nodes said:\n%s", err, said)
	}
	return err
}

func (c *Cluster) Close() error {
	var errs []error
	if c.Admin != nil {
		errs = append(errs, c.Admin.Close())
	}
	if c.Client != nil {
		errs = append(errs, c.Client.Close())
	}
	StopNodes(c.Nodes)
	return errors.Join(append(errs, os.RemoveAll(c.Dir))...)
}

// Index is the number of the node of a name.
func (c *Cluster) Index(name string) (int, error) {
	for i, x := range c.Nodes {
		if x.Name == name {
			return i, nil
		}
	}
	return 0, fmt.Errorf("there is no node %q", name)
}

// Restart starts a node again that was killed, and waits until it serves.
func (c *Cluster) Restart(ctx context.Context, i int) error {
	old := c.Nodes[i]
	<-old.Ended
	c.Nodes[i] = old.Again()
	if err := c.Nodes[i].Start(c.log); err != nil {
		return err
	}
	return c.Nodes[i].await(ctx, c.Wait)
}

// Settled waits until all nodes are there and hold their leases, and one leads.
func (c *Cluster) Settled(ctx context.Context) ([]*adminv1.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Wait)
	defer cancel()
	for {
		nodes, err := c.Admin.Nodes(ctx)
		well, leads := CountHealthy(nodes)
		if err == nil && leads && well == len(c.Nodes) {
			return nodes, nil
		}
		if retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return nil, fmt.Errorf("the cluster is not whole: %d of %d nodes: %w", well, len(c.Nodes), errors.Join(err, ctx.Err()))
		}
	}
}

// CountHealthy counts the nodes that hold their leases and have a chain, and says whether
// one leads.
func CountHealthy(nodes []*adminv1.Node) (well int, leads bool) {
	for _, n := range nodes {
		if n.GetLeaseHeld() && len(n.GetChainEpochs()) > 0 {
			well++
		}
		leads = leads || n.GetRole() == "leader"
	}
	return well, leads
}

// TailBuffer keeps the last bytes that are written to it.
type TailBuffer struct {
	Most int
	mu   sync.Mutex
	b    []byte
}

var _ io.Writer = (*TailBuffer)(nil)

func (t *TailBuffer) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b = append(t.b, b...)
	if over := len(t.b) - t.Most; over > 0 {
		t.b = t.b[over:]
	}
	return len(b), nil
}

func (t *TailBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.TrimSpace(string(t.b))
}
