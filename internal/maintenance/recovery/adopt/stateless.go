package adopt

import (
	"fmt"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/contract/topics"
)

// JournalLogs returns the users' logs that have durability journal. Partition 0 stands for its topic.
// Internal logs are left out, because their durability follows the node's settings.
func JournalLogs(s *fsm.State) (all []*fsm.Log) {
	for l := range s.Logs("") {
		_, partition := fsm.SplitPartition(l.Name)
		if l.Config.Journal && partition == 0 && !fsm.Internal(l.Name) {
			all = append(all, l)
		}
	}
	return all
}

// dropJournals gives durability bucket to the logs of a stateless node, and reports them.
func (a *adoption) dropJournals() error {
	if !a.in.Stateless {
		return nil
	}
	for _, l := range JournalLogs(a.state) {
		config := l.Config
		config.Journal = false
		command := fsm.NewConfigureLog(l.ID, l.ConfigVersion, config)
		if config.Topic.Partitions > 0 {
			command = fsm.NewConfigureTopic(l.ID, l.ConfigVersion, config, l.Created, "")
		}
		if err := a.do(command); err != nil {
			return fmt.Errorf("give log %s durability bucket: %w", l.Name, err)
		}
		name, _ := fsm.SplitPartition(l.Name)
		a.report.JournalsDropped = append(a.report.JournalsDropped, name)
	}
	return nil
}

// dropJournalDefault removes the default with which a stateless node would refuse every new topic.
func (a *adoption) dropJournalDefault() error {
	stored := a.state.TopicDefaults()
	defaults := topics.ParseDefaults(stored)
	if !a.in.Stateless || !defaults.DropJournal() {
		return nil
	}
	if err := a.do(fsm.NewSetTopicDefaults(stored, defaults.String())); err != nil {
		return fmt.Errorf("give new topics durability bucket: %w", err)
	}
	a.report.JournalDefaultDropped = true
	return nil
}

// resumeTokens undoes the suspension that the new incarnation has caused. Complete metadata lack no revocation.
func (a *adoption) resumeTokens() error {
	for _, t := range a.in.Base.Tokens() {
		if t.State != fsm.TokenActive {
			continue
		}
		if err := a.do(fsm.NewResumeToken(t.Name)); err != nil {
			return fmt.Errorf("resume token %s: %w", t.Name, err)
		}
	}
	return nil
}
