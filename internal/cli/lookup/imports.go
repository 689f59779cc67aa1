package lookup

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/contract/logservice"
)

// isImporting is for a warning. If the node cannot tell, the command's own calls report why.
func isImporting(ctx context.Context, c *wpd.Client, name string) bool {
	imports := logservice.Of(c).Imports()
	is, err := imports.Importing(ctx, name)
	return err == nil && is
}

func warnOfImport(cmd *cobra.Command, name string) {
	fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s may be incomplete: its restore has not finished, or its mirror is not promoted\n", name)
}
