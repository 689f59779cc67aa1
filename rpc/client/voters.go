package client

import (
	"fmt"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// These functions judge from the leader's list of nodes whether a cluster keeps its majority when a node stops.

// trailsMax is how many Raft indexes a healthy node may be behind the leader.
const trailsMax = 256

// IsVoter reports whether a node is a voter.
func IsVoter(n *adminv1.Node) bool { return n.GetRole() == "leader" || n.GetRole() == "voter" }

// VoterProblem says why a node cannot be counted on; it is empty for a healthy node. A lease
// outlives its node by seconds, so the node must have renewed it within the given time.
func VoterProblem(n *adminv1.Node, within time.Duration) string {
	if n.GetSick() != nil {
		return "is sick: " + n.GetSick().GetSymptom()
	}
	return problemBesideVerdict(n, within)
}

// LacksBucket reports whether a node is sick because it cannot use the bucket.
func LacksBucket(n *adminv1.Node) bool { return n.GetSick().GetCause() == health.Bucket.String() }

func problemBesideVerdict(n *adminv1.Node, within time.Duration) string {
	switch {
	case n.GetWrongAddress():
		return "is not reached at " + n.GetGrpcAddr() + ": another node answers there"
	case !n.GetLeaseHeld():
		return "holds no lease"
	case time.Duration(n.GetLeaseAgeMicros())*time.Microsecond > within:
		return "has not answered yet"
	case n.GetDraining():
		return "is draining, or short of disk space"
	case n.GetTrails() > trailsMax:
		return fmt.Sprintf("is %d Raft entries behind", n.GetTrails())
	}
	return ""
}

// CountVoters returns the number of voters, and of the healthy ones other than the node named except.
func CountVoters(nodes []*adminv1.Node, within time.Duration, except string) (voters, healthy int) {
	for _, n := range nodes {
		if !IsVoter(n) {
			continue
		}
		if voters++; n.GetNodeId() != except && VoterProblem(n, within) == "" {
			healthy++
		}
	}
	return voters, healthy
}

// MajorityWithout reports whether Raft keeps its majority when the node named except stops. Unlike CountVoters, it counts on a
// voter that lacks only the bucket, which Raft does not need.
func MajorityWithout(nodes []*adminv1.Node, within time.Duration, except string) bool {
	voters, voting := 0, 0
	for _, n := range nodes {
		if !IsVoter(n) {
			continue
		}
		voters++
		canVote := n.GetSick() == nil || LacksBucket(n)
		if n.GetNodeId() != except && canVote && problemBesideVerdict(n, within) == "" {
			voting++
		}
	}
	return voting > voters/2
}
