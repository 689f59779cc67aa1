package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/topics"
)

// spellings returns the names of logs that a name may stand for: itself, and the log of the Kafka topic with that name.
func spellings(name string) []string {
	if log, err := topics.LogName(name); err == nil && log != name {
		return []string{name, log}
	}
	return []string{name}
}

func isPartitionName(name string) bool {
	topic, _ := fsm.SplitPartition(name)
	return topic != name
}

func (r *restore) checkNames() error {
	if err := fsm.CheckLogName(r.Name); err != nil {
		return fmt.Errorf("%w: %v", api.ErrInvalid, err)
	}
	if r.As == "" && isPartitionName(r.Name) {
		topic, _ := fsm.SplitPartition(r.Name)
		return fmt.Errorf("%w: %s is one partition; restore its whole topic %s, or give the partition a name of its own", api.ErrInvalid, r.Name, topic)
	}
	r.As = cmp.Or(r.As, r.Name)
	if err := fsm.CheckName(r.As); err != nil {
		return fmt.Errorf("%w: %v", api.ErrInvalid, err)
	}
	return nil
}

// findExisting describes the cluster's log or partition 0 that has the new name, and sets r.As to its spelling. It returns nil
// if there is none.
func (r *restore) findExisting(ctx context.Context) (*wpd.LogInfo, error) {
	for _, name := range spellings(r.As) {
		log, err := r.lookUp(ctx, name, 0)
		if errors.Is(err, api.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		r.As = name
		info, err := infoOf(ctx, log)
		return &info, err
	}
	return nil, nil
}

// lookUp finds a partition in the cluster. A plain log is partition 0 of itself.
func (r *restore) lookUp(ctx context.Context, topic string, partition int) (log *wpd.Log, _ error) {
	name := fsm.PartitionName(topic, partition)
	if len(name) > fsm.NameBytesMax { // only a plain log can have so long a name
		name = topic
	}
	err := retries.Import.Call(ctx, func() (err error) {
		log, err = r.Client.Log(ctx, name)
		return err
	})
	return log, err
}

func infoOf(ctx context.Context, log *wpd.Log) (info wpd.LogInfo, _ error) {
	err := retries.Import.Call(ctx, func() (err error) {
		info, err = log.KnownInfo(ctx)
		return err
	})
	return info, err
}

// findIn returns the logs that a name stands for in a run, by partition, and the spelling that they have. It returns none
// if the run lacks the name.
func findIn(meta *fsm.State, name string) (found string, logs []*fsm.Log) {
	if isPartitionName(name) {
		if l, ok := meta.FindLog(name); ok {
			return name, []*fsm.Log{l}
		}
		return "", nil
	}
	for _, topic := range spellings(name) {
		first, ok := meta.Partition(topic, 0)
		if !ok {
			continue
		}
		for p := range first.Partitions() {
			if l, ok := meta.Partition(topic, p); ok { // the metadata's invariants say that it is
				logs = append(logs, l)
			}
		}
		return topic, logs
	}
	return "", nil
}

// NotInRunError says that the chosen run lacks the name. It is an api.ErrNotFound.
type NotInRunError struct {
	Name  string
	Run   backup.RunInfo
	Other *backup.RunInfo // a run that has the name; nil if none was found
	// InTrash says that Run has the name in its trash, from which a restore cannot read.
	InTrash bool
	Has     string // some of the names in Run
}

func (e *NotInRunError) Error() string {
	if e.InTrash && e.Other != nil {
		return fmt.Sprintf("%s has %s only in its trash, but %s has it as a log", e.Run, e.Name, e.Other)
	}
	if e.InTrash {
		return fmt.Sprintf("%s has %s only in its trash", e.Run, e.Name)
	}
	if e.Other != nil {
		return fmt.Sprintf("%s has no log or topic %s, but %s has it", e.Run, e.Name, e.Other)
	}
	return fmt.Sprintf("%s has no log or topic %s; it has %s", e.Run, e.Name, e.Has)
}

func (e *NotInRunError) Unwrap() error { return api.ErrNotFound }

// namesShown is how many names an error lists.
const namesShown = 10

// Names returns up to most names of the logs and topics in a run's metadata that begin with a prefix.
func Names(meta *fsm.State, prefix string, most int) (names []string) {
	for l := range meta.Logs(prefix) {
		if len(names) == most {
			break
		}
		if topic, partition := fsm.SplitPartition(l.Name); partition == 0 && !fsm.Internal(topic) {
			names = append(names, topic)
		}
	}
	return names
}

func (r *restore) notInRun(ctx context.Context, run backup.RunInfo) error {
	names := Names(r.run.Metadata(), "", namesShown+1)
	if len(names) > namesShown {
		names[namesShown] = "and more"
	}
	return &NotInRunError{
		Name: r.Name, Run: run, Other: r.searchRuns(ctx, run), InTrash: inTrash(r.run.Metadata(), r.Name), Has: cmp.Or(strings.Join(names, ", "), "none at all"),
	}
}

func inTrash(meta *fsm.State, name string) bool {
	topic, _ := fsm.SplitPartition(name)
	names := append(spellings(topic), name)
	for item := range meta.Trash() {
		if slices.Contains(names, item.Name()) {
			return true
		}
	}
	return false
}

// searchRuns returns another run that has the name: the last before chosen, or else the newest. Each look costs a run's
// metadata, so it goes back in growing steps, and may miss a log that lived only shortly. It returns nil if it finds none.
func (r *restore) searchRuns(ctx context.Context, chosen backup.RunInfo) *backup.RunInfo {
	history, err := backup.ReadHistory(ctx, r.Copy)
	if err != nil {
		return nil // the search only adds to an error
	}
	runs := history.Runs
	has := func(i int) bool {
		view, err := backup.OpenRun(ctx, r.Copy, runs[i].ID)
		if err != nil {
			return false
		}
		meta, err := view.Metadata(ctx)
		if err != nil {
			return false
		}
		found, _ := findIn(meta, r.Name)
		return found != ""
	}
	lacks := slices.IndexFunc(runs, func(run backup.RunInfo) bool { return run.ID == chosen.ID })
	for step := 1; lacks > 0; step *= 2 {
		earlier := max(lacks-step, 0)
		if has(earlier) {
			later := sort.Search(lacks-earlier-1, func(i int) bool { return !has(earlier + 1 + i) })
			return &runs[earlier+later]
		}
		lacks = earlier
	}
	if last := len(runs) - 1; runs[last].ID != chosen.ID && has(last) {
		return &runs[last]
	}
	return nil
}
