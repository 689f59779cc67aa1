package topiccmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
)

// TopicJSON tells about a topic.
type TopicJSON struct {
	Name       string          `json:"name"` // for Kafka clients
	ID         uint64          `json:"id"`   // of partition 0's log
	Partitions uint32          `json:"partitions"`
	Created    time.Time       `json:"created"`
	Settings   topics.Values   `json:"settings"`       // under Kafka's names
	Logs       []partitionJSON `json:"logs,omitempty"` // the partitions by number; only from show

	Compaction *jsonlines.Compaction `json:"compaction,omitempty"`
	ForkOf     *originJSON           `json:"fork_of,omitempty"`

	Inherited []string `json:"inherited,omitempty"` // the settings that come from the cluster's defaults

	Importing    bool   `json:"importing,omitzero"`
	ImportSource string `json:"import_source,omitzero"`

	MirrorStopped   string   `json:"mirror_stopped,omitzero"`
	MirrorOverrides []string `json:"mirror_overrides,omitempty"`
}

// originJSON is the topic or the single log that a topic was forked from.
type originJSON struct {
	Name    string `json:"name"` // "": the token may not know it
	ID      uint64 `json:"id"`
	Deleted bool   `json:"deleted,omitzero"` // told only with the name

	restored bool // it is back from the trash under its name, with a new id
	itself   bool // the topic that is shown is that restored one
}

// field is the line of wpd topic show about the origin.
func (o *originJSON) field() [2]string {
	text := fmt.Sprintf("%s (id %d)", cmp.Or(o.Name, "another topic"), o.ID)
	switch {
	case o.itself:
		return [2]string{"restored", fmt.Sprintf("from the trash; its id was %d", o.ID)}
	case o.restored:
		text += ", which was restored from the trash since"
	case o.Deleted:
		text += ", which is deleted"
	}
	return [2]string{"fork of", text}
}

// lookForRestore finds out whether the deleted origin of a topic is back. Only a restore from the trash
// gives a fork the name of its source, because the source of any other fork still has that name.
func (o *originJSON) lookForRestore(ctx context.Context, a *client.Admin, of *logv1.Topic) {
	if o == nil || !o.Deleted {
		return
	}
	successor, _, err := a.Topic(ctx, lookup.LogName(o.Name))
	if err != nil {
		return // it is deleted in any case
	}
	o.restored = successor.GetForkOf().GetId() == o.ID
	o.itself = successor.GetId() == of.GetId()
}

type partitionJSON struct {
	Partition   int    `json:"partition"`
	Name        string `json:"name"`
	ID          uint64 `json:"id"`
	FirstOffset uint64 `json:"first_offset"`
	EndOffset   uint64 `json:"end_offset"`
	Bytes       uint64 `json:"bytes"`
	Writer      string `json:"writer"` // "": no node writes it now

	// Records includes transaction markers, aborted records and the offsets that an import has skipped.
	Records  uint64              `json:"records"`
	Cleaning *jsonlines.Cleaning `json:"cleaning,omitempty"`

	ForkOffset *uint64 `json:"fork_offset,omitempty"` // where the shared records end
	Hold       string  `json:"lowest_hold,omitempty"` // the name of the hold that keeps the most records
}

// hasUncleaned reports whether the partition has offsets beyond its cleaned part.
func (p partitionJSON) hasUncleaned() bool {
	if p.Cleaning != nil && uint64(p.Cleaning.ToLSN) > p.EndOffset {
		return false
	}
	return p.EndOffset > p.FirstOffset
}

func makeTopicJSON(t *logv1.Topic, partitions []*logv1.Partition) TopicJSON {
	j := TopicJSON{Name: t.GetKafkaName(), ID: t.GetId(), Partitions: t.GetPartitions(), Created: time.UnixMicro(t.GetCreatedMicros()).UTC(), Settings: logconfig.SettingsOf(t)}
	j.Compaction = jsonlines.CompactionOf(rpc.ConfigFrom(t.GetConfig()).Compaction)
	j.Importing, j.ImportSource = t.GetImporting(), t.GetImportSource()
	j.MirrorStopped, j.MirrorOverrides = t.GetMirror().GetStopReason(), t.GetMirror().GetOverrides()
	for _, s := range t.GetSettings() {
		if s.GetInherited() {
			j.Inherited = append(j.Inherited, s.GetName())
		}
	}
	for i, p := range partitions {
		info := rpc.LogFrom(&logv1.Log{Config: t.GetConfig(), FirstLsn: p.GetFirstLsn(), TailLsn: p.GetTailLsn(), Cleaning: p.GetCleaning()})
		j.Logs = append(j.Logs, partitionJSON{
			i, p.GetLog(), p.GetLogId(), p.GetFirstLsn() - 1, p.GetTailLsn() - 1, p.GetBytes(), p.GetWriter(), jsonlines.EntryCount(info), jsonlines.CleaningOf(info), nil,
			p.GetLowestHold().GetName(),
		})
		if at := p.GetForkLsn(); at != 0 {
			j.Logs[i].ForkOffset = new(at - 1)
		}
	}
	if origin := t.GetForkOf(); origin != nil {
		j.ForkOf = &originJSON{Name: origin.GetName(), ID: origin.GetId(), Deleted: origin.GetDeleted()}
	}
	return j
}

// allSettingsOf is logconfig.SettingsOf with the defaults.
func allSettingsOf(t *logv1.Topic) topics.Values {
	v := logconfig.SettingsOf(t)
	for _, s := range topics.Settings {
		if _, set := v[s.Name]; !set && !s.Unlisted {
			v[s.Name] = s.Default
		}
	}
	return v
}

func newTopicListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [PREFIX]",
		Aliases: []string{"ls"},
		Short:   "List topics",
		Long: `List all topics, or those whose names start with PREFIX, sorted by name. Logs for which
Kafka has no name, such as a..b, are left out. With -o json each topic is one line.`,
		Example: `  wpd topic list
  wpd topic list shop/ -o json | jq .partitions`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: lookup.CompleteTopics,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, a, done, err := connect.Admin(cmd)
			if err != nil {
				return err
			}
			return connect.JoinDone(listTopics(ctx, cmd, a, strings.ReplaceAll(cmd.Flags().Arg(0), "..", "/")), done)
		},
	}
	lookup.AddListingFlag(cmd)
	connect.AddFlags(cmd)
	return cmd
}

func listTopics(ctx context.Context, cmd *cobra.Command, a *client.Admin, prefix string) error {
	all, err := a.Topics(ctx, &logv1.ListTopicsRequest{Prefix: prefix, AllowStale: lookup.AllowsStale(cmd)})
	if err != nil {
		return err
	}
	var rows [][]string
	for _, t := range all {
		j, config := makeTopicJSON(t, nil), rpc.ConfigFrom(t.GetConfig())
		if output.WantsObjects(cmd) {
			if err := output.Object(cmd, j); err != nil {
				return err
			}
		}
		limits := logconfig.RetentionFields(wpd.LogInfo{Config: config})
		created := logconfig.MarkImporting(output.Moment(j.Created), j.Importing, j.ImportSource, j.MirrorStopped)
		rows = append(rows, []string{j.Name, output.Count(uint64(j.Partitions)), config.Durability.String(), limits[0][1], limits[1][1], created})
	}
	if output.WantsObjects(cmd) {
		return nil
	}
	if len(rows) == 0 {
		_, err := fmt.Fprintln(cmd.ErrOrStderr(), "there is no such topic; wpd topic create makes one")
		return err
	}
	out := cmd.OutOrStdout()
	return output.Table(out, output.InkFor(cmd, out), []output.Column{
		{Title: "name", Left: true}, {Title: "partitions"}, {Title: "durability", Left: true}, {Title: "retention age"}, {Title: "retention bytes"}, {Title: "created", Left: true},
	}, rows)
}

func newTopicShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show TOPIC",
		Short: "Show a topic and its partitions",
		Long: `Show a topic's settings, and each partition's log, offsets, stored size and writer. A
partition has the offsets [first, end). A record's offset is its LSN minus 1. The count
of records, also in JSON, includes transaction markers, aborted records, chunks of large
values and the offsets that an import has skipped.`,
		Example: `  wpd topic show clicks
  wpd topic show clicks --all -o json | jq .settings`,
	}
	all := cmd.Flags().Bool("all", false, "also show the Kafka settings that have their defaults")
	linearizable := cmd.Flags().Bool("linearizable", true, cmdline.LinearizableUsage)
	var c *wpd.Client
	dial := func(cmd *cobra.Command) (ctx context.Context, a *client.Admin, done func() error, err error) {
		ctx, c, a, done, err = connect.ClientAndAdmin(cmd)
		return ctx, a, done, err
	}
	return topicCommandVia(cmd, dial, func(ctx context.Context, a *client.Admin, name string) error {
		t, partitions, err := a.Topic(ctx, name)
		if err != nil {
			return err
		}
		var unconfirmed error
		if *linearizable {
			unconfirmed = confirmEnds(ctx, c, partitions)
		}
		j := makeTopicJSON(t, partitions)
		j.ForkOf.lookForRestore(ctx, a, t)
		if *all {
			j.Settings = allSettingsOf(t)
		}
		err = output.Result(cmd, j, func(w io.Writer, ink output.Ink) error { return printTopic(w, ink, j, rpc.ConfigFrom(t.GetConfig())) })
		return cmp.Or(err, unconfirmed)
	})
}

// confirmEnds raises the tails of partitions to the confirmed ones. It returns the error for those that stay unconfirmed.
func confirmEnds(ctx context.Context, c *wpd.Client, partitions []*logv1.Partition) error {
	ctx, cancel := context.WithTimeout(ctx, cmdline.WriterPatience)
	defer cancel()
	ends := make([]wpd.LogInfo, len(partitions))
	var calls errgroup.Group
	calls.SetLimit(confirmationsAtOnce)
	for i, p := range partitions {
		calls.Go(func() error {
			tail, _, err := c.Service().Tail(ctx, wpd.LogID(p.GetLogId()), api.DefaultLevel())
			p.TailLsn = max(p.GetTailLsn(), uint64(tail))
			// Other errors say nothing of the end. For example, the token may not read the topic.
			late := errors.Is(err, wpd.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)
			ends[i] = wpd.LogInfo{Name: p.GetLog(), TailUnconfirmed: late || err != nil && p.GetTailUnconfirmed()}
			return nil
		})
	}
	_ = calls.Wait() // the marks tell of failures
	return logservice.CheckConfirmed(ends...)
}

// confirmationsAtOnce is high, because concurrent calls share one confirmation.
const confirmationsAtOnce = 256

func printTopic(w io.Writer, ink output.Ink, t TopicJSON, config wpd.LogConfig) error {
	var rows [][]string
	var records, bytes uint64
	all := wpd.LogInfo{Config: config}
	for _, l := range t.Logs {
		if c := l.Cleaning; c != nil {
			all.Cleaning.Bytes += c.Bytes
			all.Cleaning.UncleanedBytes += c.UncleanedBytes
		}
		records, bytes = records+l.Records, bytes+l.Bytes
		rows = append(rows, []string{
			strconv.Itoa(l.Partition), l.Name, fmt.Sprint(l.FirstOffset), fmt.Sprint(l.EndOffset), output.Size(int64(l.Bytes)), cmp.Or(l.Writer, "-"),
		})
	}
	policy := logconfig.CleanupText(t.Name, t.Settings[topics.CleanupPolicy], config)
	if value, set := t.Settings[topics.CleanupPolicy]; set && value == "" {
		policy = "none: every record stays"
	}
	fields := slices.Concat([][2]string{
		{"name", ink.Bold(t.Name)},
		{"partitions", output.Count(uint64(t.Partitions))},
		{"records", logconfig.CountText(records, slices.ContainsFunc(t.Logs, partitionJSON.hasUncleaned), t.Importing || t.ImportSource != "")},
		{"bytes", output.Size(int64(bytes)) + map[bool]string{true: ", without what it shares"}[t.ForkOf != nil]},
		{"created", output.Moment(t.Created)},
		{"durability", config.Durability.String()},
		{"encrypted", map[bool]string{false: "no", true: "yes"}[config.Encrypt]},
		{"cleanup policy", policy},
	}, logconfig.ImportFields(t.Importing, t.ImportSource), logconfig.MirrorFields(t.Importing, t.MirrorStopped, t.MirrorOverrides),
		logconfig.CompactionFields(all), logconfig.RetentionFields(all), holdFields(t.Name, t.Logs))
	columns := []output.Column{
		{Title: "partition"}, {Title: "log", Left: true}, {Title: "first"}, {Title: "end"}, {Title: "bytes"}, {Title: "writer", Left: true},
	}
	if o := t.ForkOf; o != nil {
		fields = append(fields, o.field())
		columns = append(columns, output.Column{Title: "forked at"})
		for i, l := range t.Logs {
			at := "-"
			if l.ForkOffset != nil {
				at = fmt.Sprint(*l.ForkOffset)
			}
			rows[i] = append(rows[i], at)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(t.Settings)) {
		fields = append(fields, [2]string{"setting", name + "=" + t.Settings[name] + t.remarkOn(name)})
	}
	if err := output.Fields(w, ink, fields); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(w); err != nil {
		return err
	}
	return output.Table(w, ink, columns, rows)
}

// remarkOn says what the value of a setting does not tell.
func (t TopicJSON) remarkOn(name string) string {
	if slices.Contains(t.Inherited, name) {
		return " (from the cluster's defaults)"
	}
	if s, err := topics.SettingNamed(name); err == nil && !s.HasEffect() {
		return " (no effect in wpd)"
	}
	return ""
}

// holdFields has a line for each hold that is the lowest of some partition.
func holdFields(topic string, partitions []partitionJSON) (fields [][2]string) {
	counts := make(map[string]int)
	for _, p := range partitions {
		if p.Hold != "" {
			counts[p.Hold]++
		}
	}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		fields = append(fields, logconfig.HoldField(topic, name, "on "+output.Plural(counts[name], "partition")))
	}
	return fields
}
