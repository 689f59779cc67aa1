package logcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/offline"
)

// offlineLogJSON is a jsonlines.Log from a bucket alone.
type offlineLogJSON struct {
	jsonlines.Log
	// Checkpoint is the key of the checkpoint that has the log. If it is empty, the log's
	// settings, holds and time of creation are not known.
	Checkpoint string `json:"checkpoint"`
	// LostAtEnd has the lost objects that may have held the log's newest entries. If there are any, the tail and the
	// number of entries are lower bounds.
	LostAtEnd []string `json:"lost_at_end,omitempty"`
	// MayBeIncomplete says that they are lower bounds because journals may have further acknowledged entries.
	MayBeIncomplete bool `json:"may_be_incomplete,omitempty"`

	// These hide the fields of jsonlines.Log that only a node knows.
	Bytes        any `json:"bytes,omitempty"`
	TrimmedBytes any `json:"trimmed_bytes,omitempty"`
	Writer       any `json:"writer,omitempty"`
	Epoch        any `json:"epoch,omitempty"`
	Closed       any `json:"closed,omitempty"`
	Cleaning     any `json:"cleaning,omitempty"`
}

// listLogsOffline lists the logs of a bucket without a node.
func listLogsOffline(cmd *cobra.Command, bucket, prefix string) error {
	return connect.WithOfflineBucket(cmd, bucket, output.NewProgress(cmd), func(_ context.Context, b *offline.Bucket) error {
		asOf := "the bucket has no checkpoint that can be read: deleted logs may be listed, and logs without entries are not"
		if key := b.Checkpoint().Key; key == metalog.Prefix {
			asOf = "as of the stateless node's last change"
		} else if _, isCopy := b.BackupRun(); isCopy && connect.HasAt(cmd) && key != "" {
			asOf = "as of " + key
		} else if key != "" {
			asOf = "as of " + key + ": later entries are included, later deletions, trims and settings may not be"
		}
		if _, err := fmt.Fprintln(cmd.ErrOrStderr(), asOf); err != nil {
			return err
		}
		var rows [][]string
		var unknownEnds, incomplete []string
		uncleaned := false
		logs := b.Logs()
		for i, l := range logs {
			// Of several logs with one name, all but the last were deleted.
			if !strings.HasPrefix(l.Name, prefix) || fsm.Internal(l.Name) || l.Name != "" && i+1 < len(logs) && logs[i+1].Name == l.Name {
				continue
			}
			info := l.Info()
			lost := l.LostAtEnd()
			if len(lost) > 0 {
				unknownEnds = append(unknownEnds, cmp.Or(l.Name, l.Ref()))
			}
			if l.MayBeIncomplete {
				incomplete = append(incomplete, cmp.Or(l.Name, l.Ref()))
			}
			if !output.WantsObjects(cmd) {
				rows = append(rows, logRow(info, "-", len(lost) > 0 || l.MayBeIncomplete))
				uncleaned = uncleaned || hasUncleaned(info)
				continue
			}
			j := offlineLogJSON{Log: jsonlines.LogOf(info), LostAtEnd: lost, MayBeIncomplete: l.MayBeIncomplete}
			if l.Metadata != nil {
				j.Checkpoint = b.Checkpoint().Key
			}
			if err := output.Object(cmd, j); err != nil {
				return err
			}
		}
		printErr := printLogRows(cmd, newLogTable(cmd), rows, uncleaned)
		if len(incomplete) > 0 {
			notice.OnlyInJournals(cmd.ErrOrStderr(), firstFew(incomplete))
		}
		return errors.Join(reportLost(cmd, b.LostObjects(), unknownEnds), printErr)
	})
}

// reportLost returns an error if lost objects hide the end of a listed log, and otherwise warns of them.
func reportLost(cmd *cobra.Command, objects, unknownEnds []string) error {
	if len(unknownEnds) > 0 {
		err := fmt.Errorf("the end of %s is unknown, and the listed tail may be too low: these objects are missing or damaged: %s", firstFew(unknownEnds), firstFew(objects))
		return exit.Advise(exit.WithCode(exit.DataLoss, err), exit.TryVerify)
	}
	if len(objects) == 0 {
		return nil
	}
	_, err := fmt.Fprintf(cmd.ErrOrStderr(), "warning: entries or whole logs may be lost, because these objects are missing or damaged: %s\n", firstFew(objects))
	return err
}

// firstFew names some of a list, and counts the others.
func firstFew(names []string) string {
	const shown = 10
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}
