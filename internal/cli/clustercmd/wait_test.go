package clustercmd

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestAwaitTolerance: two voters are healthy, and the third node is as each case says.
func TestAwaitTolerance(t *testing.T) {
	for want, third := range map[string]func(n *adminv1.Node, waited time.Duration){
		"":                     func(*adminv1.Node, time.Duration) {},
		"n3 is not a voter":    func(n *adminv1.Node, _ time.Duration) { n.Role = "non-voter" },
		"n3 is draining":       func(n *adminv1.Node, _ time.Duration) { n.Draining = true },
		"n3 is sick: it hangs": func(n *adminv1.Node, _ time.Duration) { n.Sick = &adminv1.SickNode{Symptom: "it hangs"} },
		"n3 is not reached":    func(n *adminv1.Node, _ time.Duration) { n.WrongAddress = true },
		"n3 is 1000 Raft en":   func(n *adminv1.Node, _ time.Duration) { n.Trails = 1000 },
		"n3 holds no lease": func(n *adminv1.Node, waited time.Duration) { // it died just before
			n.LeaseHeld, n.LeaseAgeMicros = waited < 3*time.Second, uint64(waited.Microseconds())+1
		},
	} {
		bubble.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			began := time.Now()
			found, err := awaitTolerance(ctx, func(string) {}, func(context.Context) ([]*adminv1.Node, error) {
				if time.Since(began) < time.Second {
					return nil, wpd.ErrUnavailable
				}
				nodes := []*adminv1.Node{
					{NodeId: "n1", Role: "leader", LeaseHeld: true}, {NodeId: "n2", Role: "voter", LeaseHeld: true}, {NodeId: "n3", Role: "voter", LeaseHeld: true},
				}
				third(nodes[2], time.Since(began))
				return nodes, nil
			})
			if want == "" {
				require.NoError(t, err)
				require.Equal(t, tolerance{Voters: 3, Healthy: 3, CanLose: 1}, found)
				return
			}
			require.ErrorContains(t, err, want)
			code, _ := exit.Classify(err)
			require.Equal(t, exit.Unavailable, code)
		})
	}
}

// serverInOutage has three healthy nodes, and perhaps an outage.
type serverInOutage struct{ outage *adminv1.Outage }

func (s serverInOutage) Status(context.Context) (*adminv1.GetStatusResponse, error) {
	return &adminv1.GetStatusResponse{Outage: s.outage}, nil
}

func (serverInOutage) Nodes(context.Context) ([]*adminv1.Node, error) {
	return make([]*adminv1.Node, 3), nil
}

// serverWithNodes reports no outage of its own.
type serverWithNodes struct {
	serverInOutage
	nodes []*adminv1.Node
}

func (s serverWithNodes) Nodes(context.Context) ([]*adminv1.Node, error) { return s.nodes, nil }

func TestClusterWaitInOutageOfAnotherNode(t *testing.T) {
	cut := &adminv1.Node{NodeId: "n2", BucketFails: true}
	server := serverWithNodes{nodes: []*adminv1.Node{{NodeId: "n1"}, cut}}
	_, err := nodesUnlessOutage(t.Context(), server)
	require.ErrorIs(t, err, wpd.ErrUnavailable)
	require.ErrorContains(t, err, "the bucket is failing for node n2")

	cut.Sick = &adminv1.SickNode{}
	_, err = nodesUnlessOutage(t.Context(), server)
	require.NoError(t, err, "it gets no logs, and does not count as healthy")
}

func TestDrainNamesTheProblemsOfOthers(t *testing.T) {
	server := serverWithNodes{nodes: []*adminv1.Node{
		{NodeId: "n1", LeaseHeld: true, Draining: true},
		{NodeId: "n2", LeaseHeld: true, Sick: &adminv1.SickNode{Symptom: "it hangs"}},
		{NodeId: "n3", LeaseHeld: true},
	}}
	require.Equal(t, " (n2 is sick: it hangs)", problemsOfOthers(t.Context(), server, "n1"))
	server.nodes[1].Sick = nil
	require.Empty(t, problemsOfOthers(t.Context(), server, "n1"))
}

func TestDrainThatASickNodeBlocksAdvisesNoLongerTimeout(t *testing.T) {
	sick := &adminv1.Node{NodeId: "n2", LeaseHeld: true, Sick: &adminv1.SickNode{Symptom: "it hangs"}}
	server := serverWithNodes{nodes: []*adminv1.Node{{NodeId: "n1", LeaseHeld: true, Draining: true}, sick}}
	code, try := exit.Classify(explainNoMajority(t.Context(), server, "n1", context.DeadlineExceeded))
	require.Equal(t, exit.Unknown, code)
	require.Contains(t, try, "once the other nodes are healthy")
	sick.Sick = nil
	_, try = exit.Classify(explainNoMajority(t.Context(), server, "n1", context.DeadlineExceeded))
	require.Contains(t, try, "--timeout")
}

func TestFillSaysThatASickNodeGetsNoLogs(t *testing.T) {
	nodes := []*adminv1.Node{{NodeId: "n1"}, {NodeId: "n2", Sick: &adminv1.SickNode{Symptom: "it hangs"}}}
	require.Equal(t, "n1 gets logs again", filledText("n1", nodes))
	require.Equal(t, "n2 is no longer drained, but gets no logs while it is sick: it hangs", filledText("n2", nodes))
}

func TestClusterWaitInOutage(t *testing.T) {
	_, err := nodesUnlessOutage(t.Context(), serverInOutage{&adminv1.Outage{Cause: "status 503"}})
	require.ErrorIs(t, err, wpd.ErrUnavailable, "the command waits for that, and exits with 5")
	require.ErrorContains(t, err, "the bucket is failing: status 503")
	nodes, err := nodesUnlessOutage(t.Context(), serverInOutage{})
	require.NoError(t, err)
	require.Len(t, nodes, 3)
}

func TestClusterWaitClaimsNoToleranceWithAnUnsealableChain(t *testing.T) {
	found, err := awaitTolerance(t.Context(), func(string) {}, func(context.Context) ([]*adminv1.Node, error) {
		return []*adminv1.Node{
			{NodeId: "n1", Role: "leader", LeaseHeld: true}, {NodeId: "n2", Role: "voter", LeaseHeld: true},
			{NodeId: "n3", Role: "voter", LeaseHeld: true, UnsealableChainEpochs: []uint64{7}},
		}, nil
	})
	require.NoError(t, err, "a rolling change goes on")
	require.Contains(t, found.text(), "a failure of n3 would stop its journal logs")
	require.NotContains(t, found.text(), "can lose")
}
