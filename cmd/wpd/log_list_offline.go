package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/internal/keycompact/base"
	"github.com/wpd-io/wpd/internal/streams"
	"github.com/wpd-io/wpd/wal/offline"
)

// offlineLogJSON is a logJSON from a bucket alone.
type offlineLogJSON struct {
	jsonlines.Log
	// Checkpoint is the key of the checkpoint that has the log. If it is empty, the log's
	// settings, holds and time of creation are not known.
	Checkpoint string `json:"checkpoint"`

	// These hide the fields of logJSON that only a node knows.
	Bytes        any `json:"bytes,omitempty"`
	TrimmedBytes any `json:"trimmed_bytes,omitempty"`
	Writer       any `json:"writer,omitempty"`
	Epoch        any `json:"epoch,omitempty"`
	Closed       any `json:"closed,omitempty"`
	Cleaning     any `json:"cleaning,omitempty"`
}

// listLogsOffline lists the logs of a bucket without a node.
func listLogsOffline(cmd *cobra.Command, bucket, prefix string) error {
	return withOfflineBucket(cmd, bucket, output.NewProgress(cmd), func(_ context.Context, b *offline.Bucket) error {
		asOf := "the bucket has no checkpoint: deleted logs may be listed, and logs without entries are not"
		if key := b.Checkpoint().Key; key != "" {
			asOf = "as of " + key + ": later entries are included, later deletions, trims and settings may not be"
		}
		if _, err := fmt.Fprintln(cmd.ErrOrStderr(), asOf); err != nil {
			return err
		}
		var rows [][]string
		logs := b.Logs()
		for i, l := range logs {
			// Of several logs with one name, all but the last were deleted.
			if !strings.HasPrefix(l.Name, prefix) || fsm.Internal(l.Name) || l.Name != "" && i+1 < len(logs) && logs[i+1].Name == l.Name {
				continue
			}
			info := offlineLogInfo(l)
			if !output.WantsObjects(cmd) {
				rows = append(rows, logRow(info, "-"))
				continue
			}
			j := offlineLogJSON{Log: makeLogJSON(info)}
			if l.Metadata != nil {
				j.Checkpoint = b.Checkpoint().Key
			}
			if err := output.Object(cmd, j); err != nil {
				return err
			}
		}
		return printLogRows(cmd, rows)
	})
}

func offlineLogInfo(l *offline.Log) wpd.LogInfo {
	info := wpd.LogInfo{Name: l.Name, ID: l.ID, Generation: l.Generation, First: l.First, Tail: l.End}
	info.Exclusive = l.Generation != 0 && (l.Metadata == nil || !l.Metadata.Released || l.Metadata.Generation != l.Generation)
	for _, x := range l.Extents {
		info.Extents = append(info.Extents, wpd.Extent(x))
	}
	if f := l.Fork; f != nil {
		info.Fork = wpd.ForkInfo{Source: f.Ancestors[0].Name, SourceID: f.Ancestors[0].Log, At: f.At}
	}
	if m := l.Metadata; m != nil {
		info.ConfigVersion, info.Created, info.Expired = m.ConfigVersion, momentOf(m.Created), momentOf(m.Expired)
		info.Config = wpd.LogConfig{
			Dedicated: m.Config.Dedicated, Zone: m.Config.Zone,
			RetentionAge: time.Duration(m.Config.RetentionAge) * time.Microsecond, RetentionBytes: m.Config.RetentionBytes,
			ProducerExpiry: time.Duration(m.Config.ProducerExpiry) * time.Microsecond,
		}
		streams.Describe(m.Config.Attributes, &info)
		if m.Config.Journal {
			info.Config.Durability = wpd.DurabilityJournal
		}
		for _, h := range m.Holds {
			info.Holds = append(info.Holds, wpd.Hold(h))
		}
	}
	info.Config.EntryBytesMax, info.Config.Encrypt = l.EntryBytesMax, !l.Key.IsZero()
	base.Describe(l.Compaction, l.Base, &info)
	info.Keys = (&fsm.Log{First: l.First, Fork: l.Fork, Base: l.Base, Config: fsm.LogConfig{Key: l.Key}}).Keys()
	return info
}

// momentOf keeps "never" as the zero time.
func momentOf(t fragment.Micros) time.Time {
	if t == 0 {
		return time.Time{}
	}
	return time.UnixMicro(int64(t))
}
