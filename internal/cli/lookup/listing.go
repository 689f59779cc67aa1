package lookup

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/contract/logservice"
)

// afterAllNames sorts after the name of every log.
const afterAllNames = "\x7f"

// AddListingFlag adds the flag of a command that calls Listing.
func AddListingFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("linearizable", true, "fail, after the output, if the leader does not confirm the list; --linearizable=false accepts what the node knows")
}

// Listing calls list, which prints from a node's metadata. It then fails if those may lack a change that was
// acknowledged before, unless the user has accepted that.
func Listing(ctx context.Context, cmd *cobra.Command, at logservice.Holder, list func() error) error {
	var unconfirmed error
	if linearizable, _ := cmd.Flags().GetBool("linearizable"); linearizable { // AddListingFlag has added it
		// An empty page of logs asks only the leader.
		_, unconfirmed = logservice.Of(at).ListConfirmed(ctx, "", afterAllNames, 1)
	}
	return cmp.Or(list(), unconfirmed)
}
