package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// nodeJSON is a member of a cluster.
type nodeJSON struct {
	Node     string   `json:"node"`
	Identity string   `json:"identity"`
	Role     string   `json:"role"` // leader, voter, non-voter or none
	Zone     string   `json:"zone"`
	GRPC     string   `json:"grpc_addr"`
	HTTP     string   `json:"http_addr"`
	Raft     string   `json:"raft_addr"`
	Gossip   string   `json:"gossip_addr"`
	Index    uint64   `json:"raft_index"` // 0: not known
	Trails   uint64   `json:"trails"`     // raft indexes behind the leader
	Boot     uint64   `json:"boot"`
	Lease    bool     `json:"lease_held"`
	LeaseAge uint64   `json:"lease_age_us"` // since it was last renewed
	Chains   []uint64 `json:"chain_epochs"` // open
	Logs     uint64   `json:"logs"`         // that it writes
	Bytes    uint64   `json:"bytes_per_s"`
	Draining bool     `json:"draining"`
	Version  string   `json:"version"`
	Feature  uint64   `json:"feature_level_max"` // the highest that it knows

	Sick         *notice.SickNode `json:"sick,omitempty"`
	WrongAddress bool             `json:"wrong_address,omitempty"` // another node answers at its gRPC address
	BucketFails  bool             `json:"bucket_fails,omitempty"`
}

func makeNodeJSON(n *adminv1.Node) nodeJSON {
	return nodeJSON{
		Node: n.GetNodeId(), Identity: n.GetIdentity(), Role: n.GetRole(), Zone: n.GetZone(),
		GRPC: n.GetGrpcAddr(), HTTP: n.GetHttpAddr(), Raft: n.GetRaftAddr(), Gossip: n.GetGossipAddr(),
		Index: n.GetRaftIndex(), Trails: n.GetTrails(), Boot: n.GetBoot(), Lease: n.GetLeaseHeld(), LeaseAge: n.GetLeaseAgeMicros(),
		Chains: append([]uint64{}, n.GetChainEpochs()...), Logs: n.GetLogs(), Bytes: n.GetBytesPerSecond(),
		Draining: n.GetDraining(), Version: n.GetVersion(), Feature: n.GetFeatureLevelMax(),
		Sick: notice.SickNodeOf(n.GetSick()), WrongAddress: n.GetWrongAddress(), BucketFails: n.GetBucketFails(),
	}
}

func newClusterNodesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "nodes",
		Aliases: []string{"list"},
		Short:   "List the nodes of a cluster",
		Long: `List the nodes of a cluster with their Raft role, how far their metadata lags behind
the leader's, their lease and what they write. Below the table it says which nodes
are sick, why, and since when. With -o json each node is one line that includes all
its addresses.`,
		Example: "  wpd cluster nodes\n  wpd cluster nodes -o json | jq -r 'select(.role == \"leader\").node'",
		Args:    cobra.NoArgs,
	}
	return clusterCommand(cmd, func(ctx context.Context, a *client.Admin, _ []string) error {
		nodes, err := a.Nodes(ctx)
		if err != nil {
			return err
		}
		var rows [][]string
		var problems []string
		for _, n := range nodes {
			j := makeNodeJSON(n)
			if output.WantsObjects(cmd) {
				if err := output.Object(cmd, j); err != nil {
					return err
				}
				continue
			}
			rows = append(rows, j.row())
			problems = append(problems, j.problems()...)
		}
		if output.WantsObjects(cmd) {
			return nil
		}
		out := cmd.OutOrStdout()
		ink := output.InkFor(cmd, out)
		err = output.Table(out, ink, []output.Column{
			{Title: "node", Left: true}, {Title: "role", Left: true}, {Title: "zone", Left: true}, {Title: "address", Left: true}, {Title: "lease", Left: true}, {Title: "raft index"}, {Title: "trails"},
			{Title: "chains", Left: true}, {Title: "logs"}, {Title: "MB/s"}, {Title: "version", Left: true},
		}, rows)
		if err != nil || len(problems) == 0 {
			return err
		}
		_, err = fmt.Fprintf(out, "\n%s\n", ink.Red(strings.Join(problems, "\n")))
		return err
	})
}

// problems returns the lines about a node that stand below the table.
func (n nodeJSON) problems() (lines []string) {
	if n.Sick != nil {
		lines = append(lines, n.Sick.Text())
	}
	if n.BucketFails && n.Sick == nil {
		lines = append(lines, n.Node+" cannot use the bucket, and keeps its logs")
	}
	if n.WrongAddress {
		lines = append(lines, fmt.Sprintf("%s is not reached at %s: another node answers there", n.Node, n.GRPC))
	}
	return lines
}

func (n nodeJSON) row() []string {
	lease := "none"
	if n.Lease {
		lease = "held, " + output.Duration(time.Duration(n.LeaseAge)*time.Microsecond) + " old"
	}
	if n.Draining {
		lease += ", draining"
	}
	if n.Sick != nil {
		lease += ", sick"
	}
	index, trails := "-", "-"
	if n.Index > 0 {
		index, trails = output.Count(n.Index), output.Count(n.Trails)
	}
	chains := strings.Trim(fmt.Sprint(n.Chains), "[]")
	return []string{
		n.Node, n.Role, cmp.Or(n.Zone, "-"), cmp.Or(n.GRPC, "-"), lease, index, trails,
		cmp.Or(chains, "-"), output.Count(n.Logs), output.Digits(float64(n.Bytes) / 1e6), cmp.Or(n.Version, "-"),
	}
}
