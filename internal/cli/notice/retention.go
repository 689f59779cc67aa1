package notice

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// LateHold says if a new hold begins among entries that are cleaned already.
func LateHold(ctx context.Context, cmd *cobra.Command, log *wpd.Log, from wpd.LSN) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // the hold works without the bucket, and Info does not
	defer cancel()
	if info, err := log.KnownInfo(ctx); err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the hold is set, but it is not known whether compaction by key has passed it: %v\n", err)
	} else if from < info.Cleaning.To {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: log %s is already cleaned before LSN %d; the hold keeps only what is left there\n", info.Name, info.Cleaning.To)
	}
}

// RetentionPausedText says that a recovery has paused the retention of some logs, and how to resume it.
func RetentionPausedText(logs uint64) string {
	return "paused for " + output.Plural(int(logs), "log") + " by a recovery or a restore: check the limits, then run wpd gc resume --retention NAME, or without a name for all"
}
