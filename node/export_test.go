package node

import (
	"github.com/wpd-io/wpd/internal/journal"
	"github.com/wpd-io/wpd/rpc/server"
)

// CloseListener takes the gRPC listener away from under its server.
func CloseListener(n *Node) error { return n.grpcListener.Close() }

// SetMeasured says how many objects measurements have made.
func SetMeasured(m server.Measuring, objects uint64) { m.(*measuring).objects = objects }

// Journals returns the node's own journals.
func Journals(n *Node) *journal.Store { return n.journals }

// RemoteJournals returns the journals of another node as n reaches them.
func RemoteJournals(n, other *Node) journal.Member {
	return n.peers.client.Journals(other.member.Identity(), n.peers.find)
}
