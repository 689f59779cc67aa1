package chaos

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// ask asks the nodes that run.
func (cl *cluster) ask(f func(ctx context.Context, a *client.Admin) error) error {
	ctx, cancel := context.WithTimeout(cl.t.Context(), 5*time.Second)
	defer cancel()
	a, err := client.DialAdmin(ctx, cl.secure.config(cl.addrs(cl.up()...)))
	if err != nil {
		return err
	}
	defer a.Close() //nolint:errcheck // a connection
	return f(ctx, a)
}

// members returns the nodes of the cluster as the running nodes see them, or nil if none
// of those answers.
func (cl *cluster) members() (all []*adminv1.Node) {
	_ = cl.ask(func(ctx context.Context, a *client.Admin) (err error) { // the callers poll
		all, err = a.Nodes(ctx)
		return err
	})
	return all
}

// whole waits until all nodes that run, and no others, are in the cluster, and
// hold their leases.
func (cl *cluster) whole() {
	cl.t.Helper()
	cl.await("the cluster to be whole", func() bool {
		all := cl.members()
		well, leads := devcluster.CountHealthy(all)
		return leads && well == len(cl.up()) && len(all) == well
	})
}

// voters waits until so many of the nodes vote: one that is new does after a
// while.
func (cl *cluster) voters(n int) {
	cl.t.Helper()
	cl.await(fmt.Sprintf("%d voters", n), func() bool {
		votes := 0
		for _, m := range cl.members() {
			if m.GetRole() == "leader" || m.GetRole() == "voter" {
				votes++
			}
		}
		return votes >= n
	})
}

// leader is the node that leads.
func (cl *cluster) leader() (i int) {
	cl.t.Helper()
	cl.await("a leader", func() bool {
		for _, n := range cl.members() {
			if n.GetRole() == "leader" {
				i = cl.index(n.GetNodeId())
				return i >= 0
			}
		}
		return false
	})
	return i
}

// index is the number of the node of a name that runs; -1 if none does.
func (cl *cluster) index(name string) int {
	for _, i := range cl.up() {
		if cl.nodes[i].name == name {
			return i
		}
	}
	return -1
}

// lead makes a node the leader.
func (cl *cluster) lead(i int) int {
	cl.t.Helper()
	cl.await(cl.nodes[i].name+" to lead", func() bool {
		if cl.leader() == i {
			return true
		}
		_ = cl.ask(func(ctx context.Context, a *client.Admin) error { // the leader may have changed; await tries again
			_, err := a.TransferLeader(ctx, cl.nodes[i].name)
			return err
		})
		return false
	})
	return i
}

// remove takes a node out of the cluster.
func (cl *cluster) remove(i int) {
	cl.t.Helper()
	name := cl.nodes[i].name
	gone := func() bool {
		all := cl.members()
		return len(all) > 0 && !slices.ContainsFunc(all, func(n *adminv1.Node) bool { return n.GetNodeId() == name })
	}
	cl.await(name+" to be removed", func() bool {
		err := cl.ask(func(ctx context.Context, a *client.Admin) error {
			_, err := a.RemoveNode(ctx, name)
			return err
		})
		return err == nil || gone()
	})
}

// metric is a number of a node's, the sum of all with that name and those words.
func (cl *cluster) metric(i int, name string, words ...string) (sum float64) {
	cl.t.Helper()
	sum, err := cl.tryMetric(i, name, words...)
	require.NoError(cl.t, err)
	return sum
}

// tryMetric is metric of a node that may be about to end.
func (cl *cluster) tryMetric(i int, name string, words ...string) (sum float64, err error) {
	_, text, err := cl.nodes[i].life.get("/metrics")
	if err != nil {
		return 0, err
	}
	found := false
	for line := range strings.Lines(text) {
		label, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if label != name && !strings.HasPrefix(label, name+"{") {
			continue
		}
		if slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(label, w) }) {
			continue
		}
		v, err := strconv.ParseFloat(value, 64)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", line, err)
		}
		sum, found = sum+v, true
	}
	if !found {
		return 0, fmt.Errorf("%s has no metric %s with %v", cl.nodes[i].name, name, words)
	}
	return sum, nil
}
