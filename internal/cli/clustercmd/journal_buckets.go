package clustercmd

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
)

func addJournalBucketsFlag(cmd *cobra.Command, urls *[]string) {
	cmd.Flags().Var(config.JournalBucketsFlag(urls), "journal-buckets",
		"directories or URLs of the journal buckets, with commas between them (default $"+connect.JournalBucketsEnv+")")
}

func inheritsJournalBuckets(cmd *cobra.Command) bool {
	return !cmd.Flags().Changed("journal-buckets") && os.Getenv(connect.JournalBucketsEnv) != ""
}

// withJournalBuckets completes urls from the environment, and calls open. The environment may be another deployment's,
// for example during the recovery of its backup. So if its buckets are refused, open runs again without them.
func withJournalBuckets[T any](cmd *cobra.Command, bucket string, urls *[]string, open func() (T, error)) (T, error) {
	if !inheritsJournalBuckets(cmd) {
		return open()
	}
	refusal := config.JournalBucketsFlag(urls).Set(os.Getenv(connect.JournalBucketsEnv))
	if refusal == nil {
		// A recovery also reads the journal buckets that a stateless node refuses to write to.
		refusal = node.Config{Bucket: bucket, DataDir: "unset", JournalBuckets: *urls}.Validate()
	}
	if refusal == nil {
		result, err := open()
		if !errs.Has[*bucketjournal.RefusedError](err) {
			return result, err
		}
		refusal = err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s is not used: %v\n", connect.JournalBucketsEnv, refusal)
	*urls = nil
	return open()
}

// openRecovery opens a recovery, and leaves the journal buckets that it uses in c.
func openRecovery(cmd *cobra.Command, c *node.RecoverConfig) (*recovery.Recovery, error) {
	var read bytes.Buffer // a second attempt needs the snapshot again, which may come from a pipe
	return withJournalBuckets(cmd, c.Bucket, &c.JournalBuckets, func() (*recovery.Recovery, error) {
		attempt := *c
		if c.Snapshot != nil && inheritsJournalBuckets(cmd) {
			attempt.Snapshot = io.MultiReader(bytes.NewReader(read.Bytes()), io.TeeReader(c.Snapshot, &read))
		}
		return node.OpenRecovery(cmd.Context(), attempt)
	})
}
