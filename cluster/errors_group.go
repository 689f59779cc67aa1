package cluster

import (
	"fmt"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// ErrTooOld means that the leader has refused this node, because the cluster uses formats that it does not know.
var ErrTooOld = fmt.Errorf("the cluster's feature level is above %d, the highest that this version of wpd knows", fsm.FeatureLevel)

// RemovedError means that this node was removed from the cluster. Removal is permanent: the
// node can only rejoin with a new identity.
type RemovedError struct {
	Identity string
	Dir      string // empty: in memory
}

func (e *RemovedError) Error() string {
	return fmt.Sprintf("node %s was removed from the cluster; to come back as a new member, %s", e.Identity, rejoinAdvice(e.Dir))
}

// rejoinAdvice tells an operator how to give a node a new identity. dir is its data directory,
// or empty if it has none.
func rejoinAdvice(dir string) string {
	if dir == "" {
		return "start it with an empty data directory"
	}
	return fmt.Sprintf("move data directory %s away and start it again", dir)
}

// LeaseTTLError means that this node and the leader are configured with different lease
// durations. The leader could then expire a lease that the node believes it holds.
type LeaseTTLError struct {
	Have time.Duration // this node's Config.TTL
	Want time.Duration // the leader's
}

func (e *LeaseTTLError) Error() string {
	return fmt.Sprintf("a lease is %v for this node, and %v for the leader of the cluster: start this one with lease_ttl %v; "+
		"to change that of a cluster, stop all its nodes first", e.Have, e.Want, e.Want)
}

// NameTakenError means that another node has this one's name.
type NameTakenError struct {
	Name   string
	Holder string // its identity
	New    bool   // the holder is not a member yet either
}

func (e *NameTakenError) Error() string {
	if e.New {
		return fmt.Sprintf("another new node, %s, is called %q too: start one of them with an empty data directory and another name", e.Holder, e.Name)
	}
	return fmt.Sprintf("the name %q belongs to node %s: use another name, or, if that node is gone for good, "+
		"say `wpd cluster remove %s`", e.Name, e.Holder, e.Holder)
}

// UnsharedBucketError means that one node cannot find an object that another node wrote.
type UnsharedBucketError struct {
	BucketURL string
	Key       string
	Writer    string // the node that wrote it
	Reader    string // the node that cannot find it; empty: the leader
}

func (e *UnsharedBucketError) Error() string {
	const need = "All nodes need the same bucket and prefix; mem:// never is, and file:// only on one file system"
	if e.Reader == "" {
		return fmt.Sprintf("the nodes don't share one bucket: this node, %s, wrote %s, and the leader does not find it (the bucket here is %s). %s",
			e.Writer, e.Key, e.BucketURL, need)
	}
	return fmt.Sprintf("the nodes don't share one bucket: node %s wrote %s, and this node, %s, does not find it (the bucket here is %s). %s. "+
		"Or node %s is of another cluster, and should not be among those to join", e.Writer, e.Key, e.Reader, e.BucketURL, need, e.Writer)
}

// NoGroupError means that the bucket already belongs to a cluster, and that this new node
// found no member of it to join.
type NoGroupError struct {
	BucketURL string
	Cluster   fragment.ClusterID // of the bucket
	Join      []string
}

func (e *NoGroupError) Error() string {
	if len(e.Join) == 0 {
		return fmt.Sprintf("%s belongs to cluster %s already, and this node is new: it can't make the cluster again. "+
			"Let it join the others, or use their data directory. %s", e.BucketURL, e.Cluster, recoverAdvice)
	}
	return fmt.Sprintf("%s belongs to cluster %s already, this node is new, and no member of that cluster answered at %s. "+
		"Start its members. %s", e.BucketURL, e.Cluster, strings.Join(e.Join, ", "), recoverAdvice)
}

// GroupError means that the data directory belongs to a multi-node cluster, but the
// configuration has no network addresses.
type GroupError struct {
	Dir     string
	Members int // 0: not known
}

func (e *GroupError) Error() string {
	if e.Members == 0 {
		return fmt.Sprintf("data directory %s is that of a node that joins others: give it the addresses to listen at", e.Dir)
	}
	return fmt.Sprintf("data directory %s belongs to a cluster of %d nodes: give it the addresses to listen at", e.Dir, e.Members)
}

// QuorumError means that a member cannot be removed or demoted, because the remaining voters
// would have no responsive majority.
type QuorumError struct {
	Identity string
	Well     int // remaining voters that are known to be healthy
	Voters   int // all remaining voters
}

func (e *QuorumError) Error() string {
	return fmt.Sprintf("without node %s the cluster would have %d voters, of which %d answer: too few to go on. "+
		"Bring others back first", e.Identity, e.Voters, e.Well)
}

// MemberError means that the requested change is not possible for this node.
type MemberError struct {
	Identity string
	Reason   string
}

func (e *MemberError) Error() string { return fmt.Sprintf("node %s %s", e.Identity, e.Reason) }
