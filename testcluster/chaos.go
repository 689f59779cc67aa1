package testcluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
)

// each does something with several nodes at a time, and fails the test if it
// can't be done.
func (c *Cluster) each(nodes []int, what string, f func(n *Node) error) {
	c.t.Helper()
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for k, i := range nodes {
		n := c.Node(i)
		c.note("%s %s", what, n.Name)
		wg.Go(func() {
			if err := f(n); err != nil {
				errs[k] = fmt.Errorf("%s %s: %w", what, n.Name, err)
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatalf("testcluster: %v", err)
	}
}

// Start starts nodes that don't run, all at a time, and returns once all are
// open.
func (c *Cluster) Start(nodes ...int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	c.each(nodes, "start", func(n *Node) error { return n.Start(ctx) })
}

// Stop stops nodes in good order, one after the other.
func (c *Cluster) Stop(nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		c.each([]int{i}, "stop", (*Node).Stop)
	}
}

// Kill kills nodes as SIGKILL does: they send nothing more, and their connections break.
// Requests that they have already sent may still reach the store. Kill also ends a node's pause.
// Start restarts a killed node.
func (c *Cluster) Kill(nodes ...int) {
	c.t.Helper()
	for _, i := range nodes { // at once: none may notice that another is gone
		c.each([]int{i}, "kill", func(n *Node) error {
			if !n.Kill() {
				return errors.New("it does not run")
			}
			c.hit("kill", 1)
			return nil
		})
		c.Resume(i)
	}
}

// Pause stops nodes as SIGSTOP does, as far as others can see: nothing goes in
// or out, neither to peers and clients nor to the store, until Resume. Inside,
// unlike there, they go on, and notice that they hear nothing.
func (c *Cluster) Pause(nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		n := c.Node(i)
		c.note("pause %s", n.Name)
		c.mu.Lock()
		c.paused[i] = c.Net.Around(n.Name)
		c.mu.Unlock()
		c.Net.Pause(n.Name)
	}
}

// Resume ends pauses. Everything that waited goes on its way.
func (c *Cluster) Resume(nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		n := c.Node(i)
		c.mu.Lock()
		before, ok := c.paused[i]
		delete(c.paused, i)
		c.mu.Unlock()
		if ok {
			c.proved("pause", "pause of "+n.Name, c.Net.Around(n.Name).Since(before))
			c.Net.Resume(n.Name)
		}
	}
}

// Around counts what goes to and from a host.
func (s *Switch) Around(host string) Counts {
	return s.Counts(host, "").plus(s.Counts("", host), 1)
}

// Partition stalls the links between hosts of different groups, both ways, so connections hang
// without an error. Links within a group do not change, nor do those of hosts in no group. So
// clients and the store reach all nodes, unless a group names them.
func (c *Cluster) Partition(groups ...[]string) {
	c.t.Helper()
	c.note("partition %v", groups)
	acrossGroups(groups, func(from, to string) { c.noteDisconnect(Stalled, from, to) })
	c.Net.Partition(Stalled, groups...)
}

// Cut disconnects one direction between two hosts, until Heal.
func (c *Cluster) Cut(how Cutting, from, to string) {
	c.t.Helper()
	c.note("cut %s -> %s: %v", from, to, how)
	c.noteDisconnect(how, from, to)
	c.Net.Cut(how, from, to)
}

// noteDisconnect remembers what a link has counted before it is disconnected.
func (c *Cluster) noteDisconnect(how Cutting, from, to string) {
	if how == Whole {
		return
	}
	before := c.Net.Counts(from, to)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.disconnected = append(c.disconnected, route{from, to})
	c.countsBefore = c.countsBefore.plus(before, 1)
}

// Heal ends all disconnections, and makes all links normal. Pauses, and the faults of
// single nodes, stay.
func (c *Cluster) Heal() {
	c.note("heal")
	c.mu.Lock()
	routes, hits := c.disconnected, Counts{}.plus(c.countsBefore, -1)
	c.disconnected, c.countsBefore = nil, Counts{}
	c.mu.Unlock()
	for _, r := range routes {
		hits = hits.plus(c.Net.Counts(r.from, r.to), 1)
	}
	if len(routes) > 0 {
		c.proved("cut", fmt.Sprintf("cut of %v", routes), hits)
	}
	c.Net.Heal()
}

// hit notes that a fault took effect.
func (c *Cluster) hit(fault string, times int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults[fault] += times
}

// proved notes a fault, by whether it did anything.
func (c *Cluster) proved(fault, what string, hits Counts) {
	c.note("%s: %v", what, hits)
	if hits.Hit() > 0 {
		c.hit(fault, 1)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = append(c.idle, what)
}

// lateCreate is a create that a node's Faults held back and then applied.
const lateCreate = "late-create"

// Faults tells how often which faults took effect: "kill", "pause" and "cut" (by
// Resume and Heal, if they held something up or broke it), "late-create" (by the
// nodes' Faults). Safe for concurrent use.
func (c *Cluster) Faults() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	late := -c.landed
	for _, n := range c.nodes {
		late += n.Faults.Landed()
	}
	all := maps.Clone(c.faults)
	if late > 0 {
		all[lateCreate] = late
	}
	return all
}
