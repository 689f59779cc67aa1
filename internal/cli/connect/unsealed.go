package connect

import (
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/node"
)

// warnOfUnsealed names the chains that an embedded node could not seal for lack of their journals. Plain reads of
// their logs end at what is uploaded.
func warnOfUnsealed(cmd *cobra.Command, n *node.Node) {
	blocked := n.Logs().JournalStatus().Blocked
	for _, epoch := range slices.Sorted(maps.Keys(blocked)) {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the newest acknowledged entries of the logs on chain %d may be missing, because this command's node lacks their journals; "+
			"run wpd serve with those, and give its --addr: %v\n", uint64(epoch), blocked[epoch])
	}
}
