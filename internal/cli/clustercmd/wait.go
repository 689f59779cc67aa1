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
	"github.com/wpd-io/wpd/internal/membership/voters"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// waitPause is between two looks at the cluster.
const waitPause = 200 * time.Millisecond

// tolerance is what wpd cluster wait found.
type tolerance struct {
	Voters  int `json:"voters"`
	Healthy int `json:"healthy_voters"`
	CanLose int `json:"can_lose"` // voters, without losing the majority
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
			return tellResult(cmd, found, "%d of %d voters are healthy: the cluster can lose %s", found.Healthy, found.Voters, output.Plural(found.CanLose, "node"))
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
			voters, healthy := voters.Count(nodes, waited, "")
			if spare := healthy - (voters/2 + 1); spare > 0 {
				return tolerance{Voters: voters, Healthy: healthy, CanLose: spare}, nil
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
		if problem := voters.Problem(n, within); problem != "" {
			all = append(all, n.GetNodeId()+" "+problem)
		} else if !voters.Votes(n) {
			all = append(all, n.GetNodeId()+" is not a voter")
		}
	}
	return strings.Join(all, "; ")
}
