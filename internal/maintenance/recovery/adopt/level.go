package adopt

import (
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/streams"
	"github.com/wpd-io/wpd/wal/offline"
)

// provenLevel returns the feature level that the cluster must have had to write what the bucket holds.
func (a *adoption) provenLevel() uint64 {
	level := featureLevel(a.in.Level)
	level.raiseIf(a.outdated(), fsm.LevelCollection)
	for _, c := range a.in.Found.Chains {
		level.addChain(c)
		for _, s := range c.Stays {
			level.addStay(s)
		}
	}
	return uint64(level)
}

// featureLevel is the highest level among the features that were seen in use.
type featureLevel uint64

func (l *featureLevel) raiseIf(used bool, level uint64) {
	if used {
		*l = max(*l, featureLevel(level))
	}
}

func (l *featureLevel) addChain(c *offline.FoundChain) {
	*l = max(*l, featureLevel(c.Level))
	l.raiseIf(c.Opening != nil && c.Opening.Type == fragment.OpeningJournal, fsm.LevelJournal)
	l.raiseIf(c.StreamFloors, streams.LevelManyProducers)
	l.raiseIf(c.Kafka, fsm.LevelTopics)
	// A slice with Kafka batches has record times, unless it also has entries from before the
	// upgrade. Then a later slice has them, or it is the last of its stay.
	l.raiseIf(c.RecordTimes, fsm.LevelKafkaBatches)
}

func (l *featureLevel) addStay(s offline.FoundStay) {
	l.raiseIf(!s.Key.IsZero(), fsm.LevelEncryption)
	l.raiseIf(s.KafkaBatches, fsm.LevelKafkaBatches)
	l.raiseIf(s.KeyVersions, fsm.LevelKeyOwner)
	l.raiseIf(s.Generation.Term() != 0, fsm.LevelTerms)
	at := s.Attached
	if at == nil {
		return
	}
	l.raiseIf(at.Cleaning != nil || fsm.IsBase(at.Name), fsm.LevelCleaning)
	l.raiseIf(at.Import != nil, fsm.LevelImports)
	l.raiseIf(at.Fork != nil, fsm.LevelForks)
	l.raiseIf(at.Term64 != 0, fsm.LevelTerms64)
	l.raiseIf(fsm.Internal(at.Name), fsm.LevelCursors)
	l.raiseIf(isSnapshotData(at.Name), fsm.LevelSnapshots)
	l.raiseIf(strings.HasPrefix(at.Name, fsm.GroupLogsPrefix), fsm.LevelGroups)
	l.raiseIf(strings.HasPrefix(at.Name, fsm.TransactionLogsPrefix), fsm.LevelTransactions)
}

// raiseLevel sets a feature level that the bucket proves, unless the metadata have it.
func (a *adoption) raiseLevel(level uint64) error {
	if have := a.state.Cluster().Feature; have < level {
		if err := a.apply(fsm.NewSetFeature(have, level)); err != nil {
			return fmt.Errorf("raise the feature level to %d: %w", level, err)
		}
	}
	return nil
}
