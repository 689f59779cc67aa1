package adopt

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/topics"
)

// completeTopics completes each topic after its partitions were adopted one by one. The bucket lacks
// the partitions that were never written, and may hold partitions of a deleted topic with the
// same name.
func (a *adoption) completeTopics() error {
	byName := make(map[string][]*fsm.Log)
	for l := range a.state.Logs("") {
		name, _ := fsm.SplitPartition(l.Name)
		byName[name] = append(byName[name], l)
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if err := a.completeTopic(name, byName[name]); err != nil {
			return fmt.Errorf("topic %s: %w", name, err)
		}
	}
	return nil
}

// topicID distinguishes topics that had the same name. A later topic has a higher id.
func topicID(l *fsm.Log) fragment.LogID { return cmp.Or(l.Config.Topic.ID, l.ID) }

func (a *adoption) completeTopic(name string, logs []*fsm.Log) error {
	id := topicID(slices.MaxFunc(logs, func(x, y *fsm.Log) int { return cmp.Compare(topicID(x), topicID(y)) }))
	var model *fsm.Log // the oldest partition; if the base has any partition, it has this one
	var stored fragment.Topic
	var compaction fragment.Compaction
	var newest fragment.Attachment
	var kept []*fsm.Log
	partitions := 0
	for _, l := range logs {
		if topicID(l) != id {
			if err := a.remove(l); err != nil {
				return err
			}
			a.report.Logs = slices.DeleteFunc(a.report.Logs, func(r RecoveredLog) bool { return r.ID == l.ID })
			a.report.drop(foundLog{Log: *l}, fmt.Sprintf("was deleted: a newer topic or log is called %s", name))
			continue
		}
		kept = append(kept, l)
		if model == nil || l.ID < model.ID {
			model = l
		}
		partitions = max(partitions, int(l.Config.Topic.Partitions))
		for _, s := range a.stays[l.ID] {
			if at := s.Attached; at != nil && at.Topic != nil && at.Topic.ID == id {
				partitions = max(partitions, int(at.Topic.Partitions))
				if s.Attachment > newest {
					newest = s.Attachment
					stored = *at.Topic
					compaction = cmp.Or(at.Cleaning, &fragment.Cleaning{}).Settings
				}
			}
		}
	}
	if partitions == 0 {
		return nil // a plain log
	}
	newFork := model.Fork != nil && model.Name != name && id > a.in.Base.HighestLog()
	if newFork && len(kept) < partitions {
		a.report.conflict("topic %s was forked after the metadata were saved, and the bucket has only %d of its %d partitions: the others lack their shared records", name, len(kept), partitions)
	}
	config := model.Config
	config.Topic.ID = id
	config.Topic.Partitions = uint32(partitions)
	if newest > a.in.Base.HighestAttachment() { // it was attached after the metadata were saved
		config.Topic.Settings = stored.Settings
		config.Compaction = compaction
		if err := dropOutdatedRetention(&config, model.Config.Topic.Settings); err != nil {
			return err
		}
	}
	differs := func(l *fsm.Log) bool {
		return l.Config.Topic != config.Topic || l.Config.Compaction != config.Compaction
	}
	if len(kept) == partitions && !slices.ContainsFunc(kept, differs) {
		return nil
	}
	config.Attributes = ""
	if _, ok := a.state.Partition(name, 0); !ok {
		missing := fsm.Log{ID: id, Name: fsm.PartitionName(name, 0), Config: config, First: 1, Created: model.Created}
		if model.Import != nil {
			missing.Import = &fragment.Import{Source: model.Import.Source, First: 1, Promoted: model.Import.Promoted}
		}
		if err := a.apply(fsm.NewAdoptLog(missing)); err != nil {
			return err
		}
	}
	first, _ := a.state.Partition(name, 0)
	return a.apply(fsm.NewConfigureTopic(first.ID, first.ConfigVersion, config, model.Created, ""))
}

// dropOutdatedRetention removes the limits of a topic whose cleanup.policy has lost delete since it had the
// earlier settings. Attachments do not record retention, and the old limits would trim the last values of keys.
func dropOutdatedRetention(config *fsm.LogConfig, earlier string) error {
	var before, after topics.Config
	if err := json.Unmarshal([]byte(cmp.Or(earlier, "{}")), &before.Settings); err != nil {
		return err
	}
	if err := json.Unmarshal([]byte(cmp.Or(config.Topic.Settings, "{}")), &after.Settings); err != nil {
		return err
	}
	if before.Deletes() && !after.Deletes() {
		config.RetentionAge = 0
		config.RetentionBytes = 0
	}
	return nil
}
