package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

func newClusterMoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "move LOG NODE",
		Short: "Move a log to another node",
		Long: `Make NODE the writer of LOG. The move takes milliseconds and clients see no error:
appends in flight are answered first, or retried at the new node.`,
		Example:           "  wpd cluster move orders n2",
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: lookup.CompleteLogs,
	}
	return clusterCommand(cmd, func(ctx context.Context, a *client.Admin, args []string) error {
		from, err := a.MoveLog(ctx, args[0], args[1])
		if err != nil {
			return err
		}
		result := struct {
			Log  string `json:"log"`
			From string `json:"from"` // "": the log had no writer
			To   string `json:"to"`
		}{args[0], from, args[1]}
		switch from {
		case "":
			return tellResult(cmd, result, "log %s is written by %s now; it had no writer before", args[0], args[1])
		case args[1]:
			return tellResult(cmd, result, "nothing to do: log %s is written by %s", args[0], args[1])
		}
		return tellResult(cmd, result, "log %s is written by %s now, and no more by %s", args[0], args[1], from)
	})
}

func newClusterDrainCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move all logs off a node so that it can be stopped",
		Long: `Move all logs from NODE to the other nodes, and assign it no new ones. Clients see
no errors, and the node keeps serving reads.

The command returns when the node can be stopped: it writes no log, and the other
healthy voters form a majority. If they cannot, as in a cluster of two, the node gives
up its vote first. If the command is interrupted, run it again to continue.
wpd cluster fill or a restart of the node ends the drain and gives the vote back.

The command refuses while a node that could get the logs cannot use the bucket.`,
		Example: "  wpd cluster drain n2 --timeout 1m",
		Args:    cobra.ExactArgs(1),
	}
	return clusterCommand(cmd, func(ctx context.Context, a *client.Admin, args []string) error {
		p := output.NewProgress(cmd)
		var begun, empty bool
		err := a.DrainNode(ctx, args[0], func(left uint64) {
			begun = true
			if empty = left == 0; empty {
				p.Say("no log left on %s; waiting until the others are a majority without it", args[0])
				return
			}
			p.Say("%s left on %s", output.Plural(int(left), "log"), args[0])
		})
		p.Clear()
		switch {
		case err != nil && empty:
			return explainNoMajority(ctx, a, args[0], err)
		case err != nil && begun:
			return unfinishedDrain(args[0], "run the command again", fmt.Errorf("%s takes no new logs, and may still write some: %w", args[0], err))
		case err != nil:
			return err
		}
		c, err := a.Cluster(ctx)
		if err != nil {
			return err
		}
		result := struct {
			Node string `json:"node"`
			Safe bool   `json:"safe_to_stop"`
		}{args[0], c.GetNodes() > 1}
		if !result.Safe {
			return tellResult(cmd, result, "%s writes no log any more; it is the only node, so the service stops with it", args[0])
		}
		return tellResult(cmd, result, "%s writes no log any more, and may be stopped", args[0])
	})
}

// explainNoMajority is for a drain that has moved all logs, and then ended with err. More time does not help while
// another node has a problem.
func explainNoMajority(ctx context.Context, server clusterView, name string, err error) error {
	problems := problemsOfOthers(ctx, server, name)
	err = fmt.Errorf("%s writes no log any more, but the others are no majority without it%s: %w", name, problems, err)
	if problems == "" {
		return unfinishedDrain(name, "run the command again with a longer --timeout", err)
	}
	return unfinishedDrain(name, "run the command again once the other nodes are healthy", err)
}

// unfinishedDrain keeps an error from saying that nothing was done: the node stays drained. Signals keep their exit code.
func unfinishedDrain(name, try string, err error) error {
	err = exit.Advise(err, try+", or end the drain with wpd cluster fill "+name)
	if errors.Is(err, context.Canceled) {
		return err
	}
	return exit.WithCode(exit.Unknown, err)
}

// problemsOfOthers returns a parenthesis that says what is wrong with the other nodes, or "" if the
// leader cannot be asked or knows of nothing. ctx may have ended.
func problemsOfOthers(ctx context.Context, server clusterView, name string) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), connect.HealthTry)
	defer cancel()
	nodes, _ := server.Nodes(ctx) // the caller has a better error
	var problems []string
	for _, n := range nodes {
		if problem := client.VoterProblem(n, math.MaxInt64); problem != "" && n.GetNodeId() != name {
			problems = append(problems, n.GetNodeId()+" "+problem)
		}
	}
	if len(problems) == 0 {
		return ""
	}
	return " (" + strings.Join(problems, "; ") + ")"
}

func newClusterFillCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "fill NODE",
		Short:   "Assign logs to a drained node again",
		Example: "  wpd cluster fill n2",
		Args:    cobra.ExactArgs(1),
	}
	return clusterCommand(cmd, func(ctx context.Context, a *client.Admin, args []string) error {
		if err := a.FillNode(ctx, args[0]); err != nil {
			return err
		}
		nodes, err := a.Nodes(ctx)
		if err != nil {
			return fmt.Errorf("%s is no longer drained, but its health is unknown: %w", args[0], err)
		}
		result := struct {
			Node string `json:"node"`
		}{args[0]}
		return tellResult(cmd, result, "%s", filledText(args[0], nodes))
	})
}

// filledText says what the end of its drain means for a node.
func filledText(name string, nodes []*adminv1.Node) string {
	for _, x := range nodes {
		if x.GetNodeId() == name && x.GetSick() != nil {
			return fmt.Sprintf("%s is no longer drained, but gets no logs while it is sick: %s", name, x.GetSick().GetSymptom())
		}
	}
	return name + " gets logs again"
}

func newClusterRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a node from the cluster permanently",
		Long: `Remove a node from the cluster permanently. Other nodes take over its chains, its
data directory cannot be used again, and its name becomes free for a new node. If the
node is running, drain it first.

The command asks for confirmation. Without a terminal it requires --yes.`,
		Example: "  wpd cluster remove n3\n  wpd cluster remove n3 --yes",
		Args:    cobra.ExactArgs(1),
	}
	clusterCommand(cmd, func(ctx context.Context, a *client.Admin, args []string) error {
		if err := cmdline.Confirm(ctx, cmd, fmt.Sprintf("This takes node %s out of the cluster, for ever", args[0]), args[0]); err != nil {
			return err
		}
		identity, err := a.RemoveNode(ctx, args[0])
		if err != nil {
			return err
		}
		return tellResult(cmd, struct {
			Node     string `json:"node"`
			Identity string `json:"identity"`
		}{args[0], identity}, "removed %s (%s); its data directory is of no use any more", args[0], identity)
	})
	cmdline.AddYesFlag(cmd)
	return cmd
}

func newClusterLeaderCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "transfer-leader [NODE]",
		Short:   "Make another voter the Raft leader",
		Example: "  wpd cluster transfer-leader\n  wpd cluster transfer-leader n2",
		Args:    cobra.MaximumNArgs(1),
	}
	return clusterCommand(cmd, func(ctx context.Context, a *client.Admin, args []string) error {
		node := ""
		if len(args) > 0 {
			node = args[0]
		}
		leader, err := a.TransferLeader(ctx, node)
		if err != nil {
			return err
		}
		return tellResult(cmd, struct {
			Leader string `json:"leader"`
		}{leader}, "%s leads now", leader)
	})
}
