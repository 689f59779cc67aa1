package lookup

import "github.com/spf13/cobra"

// AddListingFlag adds the flag of a command that calls Listing.
func AddListingFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("linearizable", true, "fail if the leader does not confirm the list; --linearizable=false accepts what the node knows")
}

// Listing returns the call that the flag chooses.
func Listing[F any](cmd *cobra.Command, confirmed, known F) F {
	if linearizable, _ := cmd.Flags().GetBool("linearizable"); linearizable { // AddListingFlag has added it
		return confirmed
	}
	return known
}
