package restore

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/loginfo"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/topics"
)

// plan finds the logs in the run, and begins the report. It refuses what would fail later, before the cluster has changed.
// existing is nil unless an earlier restore has created the log.
func (r *restore) plan(ctx context.Context, run backup.RunInfo, existing *wpd.LogInfo) (err error) {
	name, logs := findIn(r.run.Metadata(), r.Name)
	if len(logs) == 0 {
		return r.notInRun(ctx, run)
	}
	r.isTopic = logs[0].Config.Topic.Partitions > 0
	if existing == nil {
		r.origin = r.newOrigin(name, run)
		if r.As == r.Name {
			r.As = name
		} else if log, err := topics.LogName(r.As); err == nil && r.isTopic {
			r.As = log
		}
	}
	if r.logs, err = r.run.Describe(ctx, logs...); err != nil {
		return err
	}
	if err := r.run.CheckKeys(ctx, r.logs); err != nil {
		return err
	}
	r.report = r.newReport(run)
	if r.report.SourceKeys, err = r.findSourceKeys(ctx); err != nil {
		return err
	}
	for p, l := range r.logs {
		if l.ProducersLost {
			r.report.ProducersLost = append(r.report.ProducersLost, r.targetName(p))
		}
		if l.LostEnd != nil {
			if err := r.lose(p, l.LostEnd); err != nil {
				return err
			}
		}
	}
	if err := r.decideTransactions(ctx); err != nil {
		return err
	}
	r.noteDifferences()
	if existing == nil || existing.Importing {
		r.noteUnasked(ctx)
	}
	r.hasNamesake = r.As != r.origin.name
	return retries.Import.Call(ctx, func() error { return r.noteDeleted(ctx) })
}

// noteDeleted warns if the trash shows that clients may have positions in other records under the name.
func (r *restore) noteDeleted(ctx context.Context) error {
	for item, err := range r.Client.Trash(ctx, r.As) {
		if err != nil {
			return fmt.Errorf("look for %s in the trash: %w", r.As, err)
		}
		r.hasNamesake = true
		if item.Name == r.As && item.Reason == wpd.TrashDeleted {
			r.note("%s had other records before this restore: restart its Kafka consumers outside groups, or they go on at their offsets in those records", r.As)
			break
		}
	}
	return nil
}

// spec describes the importing log.
func (r *restore) spec() (importing.Spec, error) {
	config := r.logs[0].Config
	spec := importing.Spec{Name: r.As, Source: r.origin.String(), Config: loginfo.SettingsOf(config), Topic: r.isTopic, Attributes: config.Attributes}
	for _, l := range r.logs {
		spec.First = append(spec.First, l.Start())
		spec.Cleaned = append(spec.Cleaned, l.CleanedPart().Before(l.End))
	}
	for _, id := range r.report.SourceKeys {
		spec.SourceKeys = append(spec.SourceKeys, fragment.KeyID(id))
	}
	if r.needsHold() {
		spec.Hold = api.RecoveryHold
	}
	if settings := config.Topic.Settings; settings != "" {
		if err := json.Unmarshal([]byte(settings), &spec.Settings); err != nil {
			return spec, fmt.Errorf("the settings of topic %s in the backup, %q: %w", r.Name, settings, err)
		}
	}
	return spec, nil
}

// needsHold reports whether a new log gets api.RecoveryHold. Unlike a recovery it does not ask whether an entry has expired:
// one that expires a minute after the restore would be gone before the operator had looked at it. With Config.NoPause the hold
// still lasts until the end of the restore, because snapshots and cursors keep their entries only from then on.
func (r *restore) needsHold() bool {
	c := r.logs[0].Config
	return c.RetentionAge > 0 || c.RetentionBytes > 0 || c.Compaction.Enabled || streams.MayExpire(c.Attributes)
}

func isPaused(info wpd.LogInfo) bool {
	return slices.ContainsFunc(info.Holds, func(h wpd.Hold) bool { return h.Name == api.RecoveryHold })
}

// noteDifferences says what the logs have in the backup, and will not have in the cluster.
func (r *restore) noteDifferences() {
	first := r.logs[0]
	note := func(applies func(*offline.RunLog) bool, format string) {
		var names []string
		for _, l := range r.logs {
			if applies(l) {
				names = append(names, l.Name)
			}
		}
		if len(names) > 0 {
			r.note(format, someOf(names))
		}
	}
	if first.Import.Active() && importing.IsMirrored(first.Import.Source) {
		r.noteMirror(first.Log)
	} else {
		note(func(l *offline.RunLog) bool { return l.Import.Active() },
			"the backup was made during an import into %s, so entries may be missing")
	}
	note(func(l *offline.RunLog) bool { return l.Config.Attributes != first.Config.Attributes },
		"%s had another content type than partition 0, whose type all partitions get")
	if len(r.logs) > 1 && !isPartitionName(first.Name) {
		r.note("partition 0 was the log %s, and is restored as %s", first.Name, r.targetName(0))
	}
}

// noteMirror says what becomes of a mirror's copy that was not promoted. l is any of its partitions.
func (r *restore) noteMirror(l *fsm.Log) {
	topic, _ := fsm.SplitPartition(l.Name)
	r.note("%s was a mirror's copy that had not been promoted, so it may lack records of its source", topic)
	// Only partition 0 has the mirror's state.
	if first, ok := r.run.Metadata().Partition(topic, 0); ok && first.Mirror != nil {
		if reason := first.Mirror.StopReason; reason != "" {
			r.note("the copy had stopped: %s", reason)
		}
		for _, word := range first.Mirror.Warnings {
			r.note("%s", importing.ExplainWarning(word))
		}
	}
	r.note("once restored, %s is an ordinary topic: it takes appends, and no mirror writes to it", r.As)
}

func (r *restore) note(format string, args ...any) {
	r.report.Notes = append(r.report.Notes, fmt.Sprintf(format, args...))
}

// someOf names the first few of several things.
func someOf(names []string) string {
	const shown = 3
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}
