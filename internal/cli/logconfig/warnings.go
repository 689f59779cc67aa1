package logconfig

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
)

// journalCopiesMax is the default of the setting journal_copies, and its highest value.
const journalCopiesMax = 3

// WarnOfZone warns of a zone that wpd serve refuses. Logs may have such a zone, because releases have accepted it.
func WarnOfZone(cmd *cobra.Command, zone string) {
	if !config.IsZone(zone) {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: no node can be in the zone %q, because wpd serve --zone takes %s\n", zone, config.ZoneRule)
	}
}

// WarnOfTooFewNodes warns if the cluster is too small for the journals that a log was just given.
// It says nothing if it cannot list the nodes, for example because the token may not.
func WarnOfTooFewNodes(ctx context.Context, cmd *cobra.Command, a *client.Admin) {
	ctx, cancel := context.WithTimeout(ctx, cmdline.WriterPatience)
	defer cancel()
	if status, err := a.Status(ctx); err == nil && len(status.GetJournals().GetBuckets()) > 0 {
		return // its journals need no nodes
	}
	nodes, err := a.Nodes(ctx)
	if err != nil || len(nodes) >= journalCopiesMax {
		return
	}
	have := output.Plural(len(nodes), "node")
	copies, known := journalCopies(ctx, a)
	switch {
	case !known:
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the cluster has %s, so appends are acknowledged from the bucket unless it runs with --journal-copies %d or --journal-buckets\n", have, len(nodes))
	case copies > len(nodes):
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: journals need %d nodes and the cluster has %s, so appends are acknowledged from the bucket; add nodes, or restart with --journal-copies %d\n",
			copies, have, len(nodes))
	}
}

// journalCopies returns the node's setting. Only an admin may read it, and an embedded node need not report it.
func journalCopies(ctx context.Context, a *client.Admin) (copies int, known bool) {
	settings, err := a.Config(ctx)
	if err != nil {
		return 0, false
	}
	for _, s := range settings {
		if s.GetKey() == "journal_copies" {
			copies, err = strconv.Atoi(s.GetValue())
			return copies, err == nil
		}
	}
	return 0, false
}
