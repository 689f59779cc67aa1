package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// NewCommand returns wpd cluster.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Show and manage a cluster",
		Long: `Show and manage a cluster: its nodes, its leader, and which node writes which log.
You can ask any node. It forwards requests that need the leader or another node.`,
		Example: `  wpd cluster nodes
  wpd cluster drain n2 && systemctl restart wpd && wpd cluster wait   # on n2`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newClusterStatusCommand(), newClusterNodesCommand(), newClusterMoveCommand(), newClusterDrainCommand(),
		newClusterFillCommand(), newClusterRemoveCommand(), newClusterLeaderCommand(), newClusterUpgradeCommand(),
		newClusterSnapshotCommand(), newClusterRecoverCommand(), newClusterConvertCommand(), newClusterAcceptLossCommand(), newClusterWaitCommand())
	return cmd
}

// clusterCommand makes cmd ask a server; do gets its arguments.
func clusterCommand(cmd *cobra.Command, do func(ctx context.Context, a *client.Admin, args []string) error) *cobra.Command {
	connect.AddServerFlags(cmd)
	return withAdmin(cmd, do)
}

// withAdmin makes cmd run do on the admin service that its flags name.
func withAdmin(cmd *cobra.Command, do func(ctx context.Context, a *client.Admin, args []string) error) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		ctx, a, done, err := connect.Admin(cmd)
		if err != nil {
			return err
		}
		defer func() { err = connect.JoinDone(err, done) }()
		return do(ctx, a, args)
	}
	return cmd
}

// tellResult prints what was done: for programs v, on stdout; for people text,
// on stderr.
func tellResult(cmd *cobra.Command, v any, format string, args ...any) error {
	if output.WantsObjects(cmd) {
		return output.Object(cmd, v)
	}
	_, err := fmt.Fprintf(cmd.ErrOrStderr(), format+"\n", args...)
	return err
}

// clusterStatus is a cluster at a glance.
type clusterStatus struct {
	Cluster     string `json:"cluster"`
	Leader      string `json:"leader"` // "": none is known
	Answered    string `json:"answered_by"`
	Nodes       uint32 `json:"nodes"`
	Voters      uint32 `json:"voters"`
	Logs        uint64 `json:"logs"`
	Open        uint64 `json:"chains_open"`
	Sealing     uint64 `json:"chains_sealing"`
	Sealed      uint64 `json:"chains_sealed"`
	RaftIndex   uint64 `json:"raft_index"`
	Incarnation uint64 `json:"incarnation"`
	Feature     uint64 `json:"feature_level"`
	FeatureMax  uint64 `json:"feature_level_max"` // what all nodes know
	Zones       uint32 `json:"zones"`
	Majority    string `json:"majority_zone"` // holds a majority of the voters; "": none does
}

func newClusterStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show a summary of the cluster",
		Example: "  wpd cluster status\n  wpd cluster status -o json | jq -r .leader",
		Args:    cobra.NoArgs,
	}
	return clusterCommand(cmd, func(ctx context.Context, a *client.Admin, _ []string) error {
		c, err := a.Cluster(ctx)
		if err != nil {
			return err
		}
		s := &clusterStatus{
			Cluster: c.GetClusterId(), Leader: c.GetLeaderNodeId(), Answered: c.GetNodeId(), Nodes: c.GetNodes(), Voters: c.GetVoters(),
			Logs: c.GetLogs(), Open: c.GetChainsOpen(), Sealing: c.GetChainsSealing(), Sealed: c.GetChainsSealed(),
			RaftIndex: c.GetRaftIndex(), Incarnation: c.GetIncarnation(), Feature: c.GetFeatureLevel(), FeatureMax: c.GetFeatureLevelMax(),
			Zones: c.GetZones(), Majority: c.GetMajorityZone(),
		}
		return output.Result(cmd, s, s.print)
	})
}

func (s *clusterStatus) print(w io.Writer, ink output.Ink) error {
	leader := ink.Red("none is known")
	if s.Leader != "" {
		leader = ink.Bold(s.Leader)
	}
	sealing := ""
	if s.Sealing > 0 {
		sealing = ", " + output.Count(s.Sealing) + " being taken over"
	}
	feature := output.Count(s.Feature)
	if s.FeatureMax > s.Feature {
		feature += fmt.Sprintf(" (all nodes know %d: wpd cluster upgrade)", s.FeatureMax)
	}
	nodes := fmt.Sprintf("%d, %d of them vote", s.Nodes, s.Voters)
	if s.Majority != "" && s.Nodes > 1 {
		nodes += "; " + ink.Red("zone "+s.Majority+" holds a majority of the voters, so its loss stops the cluster")
	} else if s.Zones > 1 {
		nodes += fmt.Sprintf("; in %d zones", s.Zones)
	}
	return output.Fields(w, ink, [][2]string{
		{"cluster", s.Cluster},
		{"leader", leader},
		{"nodes", nodes},
		{"logs", output.Count(s.Logs)},
		{"chains", fmt.Sprintf("%s open%s, %s sealed", output.Count(s.Open), sealing, output.Count(s.Sealed))},
		{"raft index", fmt.Sprintf("%d at %s", s.RaftIndex, s.Answered)},
		{"incarnation", output.Count(s.Incarnation)},
		{"feature level", feature},
	})
}

func newClusterUpgradeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Enable the features that all nodes support",
		Long: `Raise the cluster's feature level to the highest that every node supports. Until
then the cluster uses no new kinds of metadata, so two versions can run side by side
during a rolling restart. This cannot be undone: older versions refuse to start
afterwards.

Topics that got cleanup.policy=compact below level 5 go on keeping every record. The
command lists them, each with the command that turns cleaning on.`,
		Example: `  wpd cluster upgrade
  wpd cluster upgrade --bucket file:///srv/wpd/bucket --data-dir /srv/wpd/node`,
		Args: cobra.NoArgs,
	}
	connect.AddFlags(cmd)
	return withAdmin(cmd, func(ctx context.Context, a *client.Admin, _ []string) error {
		from, level, err := a.UpgradeCluster(ctx)
		if errors.Is(err, api.ErrForbidden) {
			return exit.Advise(exit.WithCode(exit.Conflict, err), "wpd cluster nodes shows the version of each node")
		}
		if err != nil {
			return err
		}
		if from == level {
			nodes, err := a.Nodes(ctx)
			if err != nil {
				return err
			}
			if err := refuseMixedVersions(nodes, level); err != nil {
				return err
			}
		}
		result := struct {
			From      uint64   `json:"from"`
			Level     uint64   `json:"feature_level"`
			Uncleaned []string `json:"uncleaned_topics,omitempty"`
		}{From: from, Level: level}
		if result.Uncleaned, err = logconfig.UncleanedTopics(ctx, a); err != nil {
			return exit.Advise(fmt.Errorf("the feature level is %d, but the compacted topics that are not cleaned could not be listed: %w", level, err), "run it again")
		}
		var advice strings.Builder
		for _, name := range result.Uncleaned {
			fmt.Fprintf(&advice, "\ntopic %s has cleanup.policy=compact, and still keeps older values; to turn cleaning on: %s", name, logconfig.StartCleaningCommand(name))
		}
		if from == level {
			return tellResult(cmd, result, "nothing to do: all nodes know feature level %d, and it is in use%s", level, &advice)
		}
		return tellResult(cmd, result, "feature level raised from %d to %d%s", from, level, &advice)
	})
}

// refuseMixedVersions fails if some nodes know a higher level than the cluster can have. A node of the
// older version does not refuse the upgrade, because the cluster has the highest level that it knows.
func refuseMixedVersions(nodes []*adminv1.Node, level uint64) error {
	var older []string
	for _, x := range nodes {
		if x.GetFeatureLevelMax() <= level {
			older = append(older, x.GetNodeId())
		}
	}
	if len(older) == 0 || len(older) == len(nodes) {
		return nil
	}
	err := fmt.Errorf("the cluster stays at feature level %d, because these nodes run an older version: %s", level, strings.Join(older, ", "))
	return exit.Advise(exit.WithCode(exit.Conflict, err), "restart them with the new version, or remove them")
}
