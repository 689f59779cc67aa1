package logconfig

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/logsettings"
)

// CompactionFields are the lines of wpd log show and wpd topic show about compaction by key.
func CompactionFields(info wpd.LogInfo) [][2]string {
	c, done := jsonlines.AsEntered(info.Config.Compaction), info.Cleaning
	text := func(d time.Duration) string { return (*cmdline.Duration)(&d).String() }
	fields := [][2]string{{"compacted", "no"}}
	if c.Enabled {
		due := fmt.Sprintf("when %.4g%% is uncleaned", 100*c.DirtyRatio)
		if c.MaxLag > 0 {
			due += ", or an uncleaned entry is " + text(c.MaxLag) + " old"
		}
		if c.MinLag > 0 {
			due += "; not of entries younger than " + text(c.MinLag)
		}
		if held := LowestHold(info); held != nil {
			due += fmt.Sprintf("; a hold stops it at LSN %d", held.Hold.From)
		}
		fields = [][2]string{
			{"compacted", "yes, by key"}, {"tombstone age", text(c.TombstoneAge)}, {"cleaning", due},
			{"uncleaned", output.Share(done.UncleanedShare()) + ", " + output.Size(int64(done.UncleanedBytes))},
		}
	}
	switch {
	case done.To == 0:
	case done.Bytes == 0:
		fields = append(fields, [2]string{"last cleaning", fmt.Sprintf("%s, in the source of the import, before LSN %d", output.Moment(done.Time), done.To)})
	default:
		fields = append(fields, [2]string{"last cleaning", fmt.Sprintf("%s, kept %s (%s) before LSN %d",
			output.Moment(done.Time), output.Entries(done.Entries), output.Size(int64(done.Bytes)), done.To)})
	}
	return fields
}

// newestBatchOnly is the least size limit, which also stands for Kafka's retention.bytes=0. Retention keeps whole batches.
const newestBatchOnly = 1

// RetentionFields are the lines of wpd log show about retention limits and holds.
func RetentionFields(info wpd.LogInfo) [][2]string {
	age, size := "no limit", "no limit"
	if d := cmdline.Duration(info.Config.RetentionAge); d > 0 {
		age = d.String()
	}
	switch n := info.Config.RetentionBytes; {
	case n == newestBatchOnly:
		size = "only the newest batch"
	case n > 0:
		size = output.Size(int64(min(n, math.MaxInt64)))
	}
	fields := [][2]string{{"retention age", age}, {"retention bytes", size}}
	if !info.Expired.IsZero() {
		fields = append(fields, [2]string{"last expiry", output.Moment(info.Expired)})
	}
	for _, h := range info.Holds {
		fields = append(fields, HoldField(info.Name, h.Name, fmt.Sprintf("from LSN %d", h.From)))
	}
	return fields
}

// HoldField is the line about a hold of a log or topic. where says what the hold keeps.
func HoldField(of, name, where string) [2]string {
	text := name + ", " + where
	if name == wpd.RecoveryHold {
		text += ": retention is paused until wpd gc resume --retention " + of
	}
	return [2]string{"hold", text}
}

// LowestHold returns the error of the hold that keeps the most of a log, or nil. Commands use
// it to refuse before they ask for confirmation; the service checks again.
func LowestHold(info wpd.LogInfo) *wpd.HeldError {
	if len(info.Holds) == 0 {
		return nil
	}
	return &wpd.HeldError{Log: info.Name, Hold: slices.MinFunc(info.Holds, func(a, b wpd.Hold) int { return cmp.Compare(a.From, b.From) })}
}

// EntryBytesMax is the limit of a log's entries, also if that is the default.
func EntryBytesMax(info wpd.LogInfo) uint32 {
	if info.Config.EntryBytesMax == 0 {
		return fragment.EntryBytesDefault
	}
	return info.Config.EntryBytesMax
}

// LabeledFields are the lines about the settings that have a label in logsettings.All, and are not zero.
func LabeledFields(c wpd.LogConfig) (fields [][2]string) {
	for _, s := range logsettings.All {
		value := s.Value(&c)
		if s.Label == "" || value.IsZero() {
			continue
		}
		text := fmt.Sprint(value.Interface())
		if d, isDuration := s.Field(&c).(*time.Duration); isDuration {
			text = (*cmdline.Duration)(d).String()
		}
		fields = append(fields, [2]string{s.Label, text})
	}
	return fields
}
