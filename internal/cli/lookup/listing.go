package lookup

import "github.com/spf13/cobra"

// AddListingFlag adds the flag of a command that calls Listing.
func AddListingFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("linearizable", true, "fail if the leader does not confirm the list; --linearizable=false accepts what the node knows")
}

// AllowsStale reports whether the flag accepts what the node knows.
func AllowsStale(cmd *cobra.Command) bool {
	linearizable, _ := cmd.Flags().GetBool("linearizable") // AddListingFlag has added it
	return !linearizable
}

// Listing returns the call that the flag chooses.
func Listing[F any](cmd *cobra.Command, confirmed, known F) F {
	if AllowsStale(cmd) {
		return known
	}
	return confirmed
}
