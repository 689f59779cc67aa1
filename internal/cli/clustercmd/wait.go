package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// waitPause is between two looks at the cluster.
const waitPause = 200 * time.Millisecond

// tolerance is what wpd cluster wait found.
type tolerance struct {
	Voters  int `json:"voters"`
	Healthy int `json:"healthy_voters"`
	CanLose int `json:"can_lose"` // voters, without losing the majority
	// MustNotFail are the nodes with a chain that no other node could seal. They can be stopped cleanly, which seals it.
	MustNotFail []string `json:"must_not_fail,omitempty"`
}

// toleranceOf does not refuse nodes that must not fail, because a rolling change of journal_buckets
// begins or ends with one, and only its next step helps.
func toleranceOf(nodes []*adminv1.Node, voters, healthy, spare int) tolerance {
	found := tolerance{Voters: voters, Healthy: healthy, CanLose: spare}
	for _, n := range nodes {
		if len(n.GetUnsealableChainEpochs()) > 0 {
			found.MustNotFail = append(found.MustNotFail, n.GetNodeId())
		}
	}
	return found
}

func (t tolerance) text() string {
	healthy := fmt.Sprintf("%d of %d voters are healthy", t.Healthy, t.Voters)
	if len(t.MustNotFail) > 0 {
		return fmt.Sprintf("%s: a node can be stopped cleanly, but a failure of %s would stop its journal logs, "+
			"because no other node that answers has its journal buckets; set journal_buckets alike at all nodes", healthy, strings.Join(t.MustNotFail, " or "))
	}
	return healthy + ": the cluster can lose " + output.Plural(t.CanLose, "node")
}

func newClusterWaitCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "wait",
		Short: "Wait until the cluster can lose another node",
		Long: `Wait until a majority of healthy voters would remain if any one node stopped. Run it
between the steps of a rolling restart or replacement. A voter is healthy if it has renewed
its lease since the command began, has caught up, and is neither draining nor sick, and if no
other node answers at its address. No node can be lost while the server, or another node
that is not sick, reports an outage of the bucket.

If no other node has a node's journal buckets, the command says that this node must not fail.
It still succeeds, because a clean stop is safe, and a rolling change of journal_buckets
must go on.

The command also waits for a server that does not answer yet. After --timeout it exits with 5
and says what is missing. A cluster needs three voters to lose one.`,
		Example: "  systemctl restart wpd && wpd cluster wait --timeout 2m --context prod",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			t, err := connect.TargetOf(cmd)
			if err != nil {
				return err
			}
			ctx, cancel := t.Context(cmd.Context())
			defer cancel()
			p := output.NewProgress(cmd)
			found, err := awaitTolerance(ctx, func(why string) { p.Say("waiting: %s", why) }, func(ctx context.Context) ([]*adminv1.Node, error) {
				a, err := t.DialAdmin(ctx)
				if err != nil {
					return nil, err
				}
				nodes, err := nodesUnlessOutage(ctx, a)
				return nodes, errors.Join(err, a.Close())
			})
			p.Clear()
			if err != nil {
				return exit.UntilInterrupt(cmd, err)
			}
			return tellResult(cmd, found, "%s", found.text())
		},
	}
	connect.AddServerFlags(cmd)
	return cmd
}

// clusterView is what wpd cluster wait asks a server.
type clusterView interface {
	Status(context.Context) (*adminv1.GetStatusResponse, error)
	Nodes(context.Context) ([]*adminv1.Node, error)
}

// nodesUnlessOutage lists the nodes, or returns wpd.ErrUnavailable while the bucket fails for the server, or for a node
// that may get logs. A node that stopped then could neither hand over its logs nor start again.
func nodesUnlessOutage(ctx context.Context, server clusterView) ([]*adminv1.Node, error) {
	status, err := server.Status(ctx)
	if err != nil {
		return nil, err
	}
	if outage := status.GetOutage(); outage != nil {
		return nil, fmt.Errorf("%w: the bucket is failing: %s", wpd.ErrUnavailable, outage.GetCause())
	}
	nodes, err := server.Nodes(ctx)
	for _, n := range nodes {
		if n.GetBucketFails() && n.GetSick() == nil {
			return nil, fmt.Errorf("%w: the bucket is failing for node %s", wpd.ErrUnavailable, n.GetNodeId())
		}
	}
	return nodes, err
}

// awaitTolerance lists the nodes until the cluster can lose one, or ctx ends.
func awaitTolerance(ctx context.Context, waiting func(why string), list func(context.Context) ([]*adminv1.Node, error)) (tolerance, error) {
	why := "no server has answered"
	for began := time.Now(); ; {
		waited := time.Since(began)
		try, cancel := context.WithTimeout(ctx, 2*connect.HealthTry)
		nodes, err := list(try)
		cancel()
		switch {
		case err == nil:
			voters, healthy := client.CountVoters(nodes, waited, "")
			if spare := healthy - (voters/2 + 1); spare > 0 {
				return toleranceOf(nodes, voters, healthy, spare), nil
			}
			why = shortfall(nodes, waited)
		case ctx.Err() != nil:
		case errors.Is(err, wpd.ErrUnavailable), errors.Is(err, wpd.ErrClosed), errors.Is(err, context.DeadlineExceeded):
			why = err.Error()
		default:
			return tolerance{}, err
		}
		waiting(why)
		if retry.Sleep(ctx, waitPause) != nil {
			err := exit.WithCode(exit.Unavailable, fmt.Errorf("the cluster cannot lose a node yet: %s", why))
			return tolerance{}, exit.Advise(err, "stop no node now; wpd cluster nodes shows the state of each")
		}
	}
}

// shortfall says what keeps a cluster from being able to lose a node.
func shortfall(nodes []*adminv1.Node, within time.Duration) string {
	var all []string
	if len(nodes) < 3 {
		all = append(all, "it has "+output.Plural(len(nodes), "node")+", and needs 3")
	}
	for _, n := range nodes {
		if problem := client.VoterProblem(n, within); problem != "" {
			all = append(all, n.GetNodeId()+" "+problem)
		} else if !client.IsVoter(n) {
			all = append(all, n.GetNodeId()+" is not a voter")
		}
	}
	return strings.Join(all, "; ")
}
