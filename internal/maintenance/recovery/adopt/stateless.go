package adopt

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/topics"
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

// WantsJournals reports whether a user's log, or the defaults for new topics, have durability journal.
func WantsJournals(s *fsm.State) bool {
	defaults := topics.ParseDefaults(s.TopicDefaults())
	return defaults.DropJournal() || len(JournalLogs(s)) > 0
}

// LastJournalsWereBuckets reports whether the newest journal chain had buckets as its members. Once it
// is sealed, only its opening says so, and the answer is false if that is collected or damaged.
func LastJournalsWereBuckets(ctx context.Context, bucket segment.Store, s *fsm.State) (bool, error) {
	var last *fsm.Chain
	for c := range s.Chains() {
		if c.Kind == fsm.KindJournal && (last == nil || c.Epoch > last.Epoch) {
			last = c
		}
	}
	if last == nil || last.State != fsm.ChainSealed {
		return last != nil && len(last.JournalBuckets) > 0, nil
	}
	key := fragment.ChainKey(last.Epoch, 0)
	b, _, err := bucket.ReadRange(ctx, key, 0, fragment.OwnBytesMax)
	if err != nil && !errs.Damaged(err) {
		return false, errs.Object("read", key, err)
	}
	opening, damage := fragment.Decode(b)
	return damage == nil && len(opening.Directory.JournalBuckets) > 0, nil
}

// fitJournals takes durability journal from a stateless node that has no journal buckets.
func (a *adoption) fitJournals() error {
	if !a.in.Stateless {
		return nil
	}
	if a.in.JournalBuckets {
		a.report.JournalBucketsNeeded = WantsJournals(a.state)
		return nil
	}
	if err := a.dropJournals(); err != nil {
		return err
	}
	return a.dropJournalDefault()
}

// dropJournals gives all logs durability bucket, and reports them.
func (a *adoption) dropJournals() error {
	for _, l := range JournalLogs(a.state) {
		config := l.Config
		config.Journal = false
		command := fsm.NewConfigureLog(l.ID, l.ConfigVersion, config)
		if config.Topic.Partitions > 0 {
			command = fsm.NewConfigureTopic(l.ID, l.ConfigVersion, config, l.Created, "")
		}
		if err := a.apply(command); err != nil {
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
	if !defaults.DropJournal() {
		return nil
	}
	if err := a.apply(fsm.NewSetTopicDefaults(stored, defaults.String())); err != nil {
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
		if err := a.apply(fsm.NewResumeToken(t.Name)); err != nil {
			return fmt.Errorf("resume token %s: %w", t.Name, err)
		}
	}
	return nil
}
