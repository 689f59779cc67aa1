package testcluster

import "fmt"

// portRoute is the way from a host to one port of another.
type portRoute struct {
	route
	port int
}

// CutPort disconnects the connections that a host makes to one address, as a firewall does.
// Other ports, and connections that the other host makes, stay as they are. Stalled drops
// everything. Broken resets the connections and refuses new ones, as if nothing listened.
// Whole, or Heal, ends the disconnection.
func (s *Switch) CutPort(how Cutting, from, addr string) error {
	host, port, err := s.resolve(from, addr)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cutPortLocked(how, portRoute{route{from, host}, port})
	s.change.Broadcast()
	return nil
}

func (s *Switch) cutPortLocked(how Cutting, r portRoute) {
	if s.ports[r] = how; how == Whole {
		delete(s.ports, r)
	}
	for c := range s.cables {
		if dialer := c.ends[0]; dialer.out.route == r.route && dialer.remote.port == r.port {
			c.portChanged(how)
		}
	}
}

// portChanged does to a cable what follows from a change at the port that it was dialed to.
func (c *cable) portChanged(how Cutting) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.held = how == Stalled; how == Broken {
		c.ends[0].out.count(func(n *Counts) { n.ConnsBroken++ })
		c.breakLocked()
	}
	c.wakeLocked()
}

// RaftAddr is where the other nodes dial the node for Raft.
func (n *Node) RaftAddr() string { return fmt.Sprintf("%s:%d", n.Name, portRaft) }

// CutPort is [Switch.CutPort], until Heal.
func (c *Cluster) CutPort(how Cutting, from, addr string) {
	c.t.Helper()
	c.note("cut %s -> %s: %v", from, addr, how)
	host, _, err := c.Net.resolve(from, addr)
	if err == nil {
		c.noteDisconnect(how, from, host)
		err = c.Net.CutPort(how, from, addr)
	}
	if err != nil {
		c.t.Fatalf("testcluster: cut a port: %v", err)
	}
}
