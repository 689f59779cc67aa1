package lookup

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/wal/importing"
)

// isImporting reports whether an import is filling a log. If the node cannot tell, the command's own calls report why.
func isImporting(ctx context.Context, c *wpd.Client, name string) bool {
	imports := c.Service().Imports()
	is, err := imports.Importing(ctx, name)
	return err == nil && is
}

// checkImport is for a log or topic that is being imported from source. A command that must read all of it fails at
// an unfinished restore. A mirror's copy is meant to be read while it is behind, so that gets only a warning.
func checkImport(cmd *cobra.Command, name, source string) error {
	if mustReadAll(cmd) && !importing.IsMirrored(source) {
		return UnfinishedRestore(name, "; --strict=false reads that")
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s may be incomplete: its restore has not finished, or its mirror is not promoted\n", name)
	return nil
}

// mustReadAll reports whether the command is a strict read that ends. A follower gets the rest later.
func mustReadAll(cmd *cobra.Command) bool {
	has := func(name, value string) bool {
		flag := cmd.Flags().Lookup(name)
		return flag != nil && flag.Value.String() == value
	}
	return has("strict", "true") && has("follow", "false")
}

// UnfinishedRestore returns the error of a command that needs all of a log. moreAdvice ends its advice.
func UnfinishedRestore(name, moreAdvice string) error {
	topic, _ := fsm.SplitPartition(name)
	err := exit.WithCode(exit.Conflict, fmt.Errorf("%s may be incomplete, because its restore has not finished", name))
	return exit.Advise(err, "run the restore to its end, or keep what has arrived with wpd log promote "+topic+moreAdvice)
}
