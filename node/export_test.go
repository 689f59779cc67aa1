package node

import (
	"github.com/wpd-io/wpd/internal/service/router"
	"github.com/wpd-io/wpd/rpc/server"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal"
)

// CloseListener takes the gRPC listener away from under its server.
func CloseListener(n *Node) error { return n.grpcListener.Close() }

// SetMeasured says how many objects measurements have made.
func SetMeasured(m server.Measuring, objects uint64) { m.(*measuring).objects = objects }

// Journals returns the node's own journals.
func Journals(n *Node) *journal.Store { return n.journals.store }

// RemoteJournals returns the journals of another node as n reaches them.
func RemoteJournals(n, other *Node) journal.Member {
	return n.peers.client.Journals(other.member.Identity(), n.peers.find)
}

// StoreRequests counts the node's requests to the bucket.
func StoreRequests(n *Node) uint64 {
	r := n.store.Requests()
	return uint64(r.Create + r.Read + r.List + r.Delete)
}

// Logs returns the node's logs, as its background jobs call them.
func Logs(n *Node) *wal.Service { return n.logs }

// Router returns what the node's front ends call.
func Router(n *Node) *router.Router { return n.router }

const probedVersion = "probed"

// ProbeStore has Config.Store probed, as any other bucket is.
func ProbeStore(c *Config) { c.Version = probedVersion }

func init() {
	needsProbe = func(c *Config) bool { return c.Store == nil || c.Version == probedVersion }
}

// KeysHeld returns how many keys of logs a node has in memory.
func KeysHeld(n *Node) int {
	held, _ := n.keyStore.cache.Counts()
	return held
}
