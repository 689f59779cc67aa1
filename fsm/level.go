package fsm

import (
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// FeatureLevel is the highest feature level that this code knows.
const FeatureLevel uint64 = 9

// LevelServed is the lowest feature level at which a node serves. It raises a lower one when it starts.
// The state machine still knows all levels, because a Raft log replays under the level at which it was written.
const LevelServed uint64 = 8

// LevelCollection is the feature level of retention, holds, compaction, checkpoints and
// garbage collection.
const LevelCollection uint64 = 2

// LevelJournal is the feature level of acknowledgements from journals.
const LevelJournal uint64 = 3

// LevelStreams is the feature level of the HTTP API: attributes, closing and its producers.
const LevelStreams uint64 = 3

// LevelRetype is the feature level at which the content type of a log can be changed.
const LevelRetype uint64 = 4

// LevelCursors is the feature level of internal logs, which keep the cursors.
const LevelCursors uint64 = 3

// LevelTokens is the feature level of stored tokens and their quotas.
const LevelTokens uint64 = 3

// LevelReleaseExclusive is the feature level at which an exclusive log can be released.
const LevelReleaseExclusive uint64 = 3

// LevelForks is the feature level of forks.
const LevelForks uint64 = 3

// LevelTerms is the feature level of exclusive writers that give a term.
const LevelTerms uint64 = 4

// LevelKafkaBatches is the feature level at which Kafka record batches are stored as sent.
const LevelKafkaBatches uint64 = 5

// LevelCleaning is the feature level of compaction by key.
const LevelCleaning uint64 = 5

// LevelShardParts is the feature level at which an entry of a shard can be stored in parts, so that a
// shard may be larger than one entry.
const LevelShardParts uint64 = 6

// LevelDeleteProducers is the feature level at which named producers can be deleted, and can expire.
const LevelDeleteProducers uint64 = 6

// levels are the feature levels of the commands, and of the fields in commands, that
// came after the first. A new command or field must be listed here by its full name, or in configLevels.
var levels = map[protoreflect.FullName]uint64{
	"wpd.fsm.v1.Command.release_exclusive":   LevelReleaseExclusive,
	"wpd.fsm.v1.Command.set_hold":            LevelCollection,
	"wpd.fsm.v1.Command.release_hold":        LevelCollection,
	"wpd.fsm.v1.Command.expire":              LevelCollection,
	"wpd.fsm.v1.Command.begin_compaction":    LevelCollection,
	"wpd.fsm.v1.Command.compact":             LevelCollection,
	"wpd.fsm.v1.Command.retire_chains":       LevelCollection,
	"wpd.fsm.v1.Command.request_cuts":        LevelCollection,
	"wpd.fsm.v1.Command.cuts_done":           LevelCollection,
	"wpd.fsm.v1.Command.pause_collection":    LevelCollection,
	"wpd.fsm.v1.Command.begin_collection":    LevelCollection,
	"wpd.fsm.v1.GrantChain.journals":         LevelJournal,
	"wpd.fsm.v1.Command.accept_journal_loss": LevelJournal,

	"wpd.fsm.v1.OpenExclusive.term": LevelTerms,

	"wpd.fsm.v1.OpenExclusive.term64": LevelTerms64,
	"wpd.fsm.v1.AdoptLog.term64":      LevelTerms64,
	"wpd.fsm.v1.AdoptExtents.term64":  LevelTerms64,

	"wpd.fsm.v1.ConfigureLog.replace_attributes": LevelRetype,

	"wpd.fsm.v1.Command.fork_log":   LevelForks,
	"wpd.fsm.v1.CreateLog.internal": LevelCursors,

	"wpd.fsm.v1.CreateLog.attach_to": levelCreateAttached,

	"wpd.fsm.v1.Command.create_topic":    LevelTopics,
	"wpd.fsm.v1.Command.configure_topic": LevelTopics,
	"wpd.fsm.v1.Command.delete_topic":    LevelTopics,
	"wpd.fsm.v1.Command.register_broker": LevelTopics,
	"wpd.fsm.v1.DeleteLog.partition":     LevelTopics,

	"wpd.fsm.v1.RegisterBroker.listeners": LevelListeners,

	"wpd.fsm.v1.SharedExtent.key_id": LevelEncryption,

	"wpd.fsm.v1.Command.set_base": LevelCleaning,
	"wpd.fsm.v1.AdoptLog.base":    LevelCleaning,

	"wpd.fsm.v1.Command.begin_snapshot":  LevelSnapshots,
	"wpd.fsm.v1.Command.commit_snapshot": LevelSnapshots,
	"wpd.fsm.v1.Command.abort_snapshot":  LevelSnapshots,
	"wpd.fsm.v1.Command.delete_snapshot": LevelSnapshots,
	"wpd.fsm.v1.AdoptLog.snapshots":      LevelSnapshots,
	"wpd.fsm.v1.Trim.generation":         LevelSnapshots,

	"wpd.fsm.v1.Command.pin_snapshot":            levelSnapshotPins,
	"wpd.fsm.v1.LogSnapshot.pinned_until_micros": levelSnapshotPins,

	"wpd.fsm.v1.LogSnapshot.metadata": LevelSnapshotMetadata,

	"wpd.fsm.v1.Command.set_value_span": LevelValueSpans,

	"wpd.fsm.v1.Command.record_backup":        LevelLastBackup,
	"wpd.fsm.v1.Command.forget_backup_target": levelBackupTargets,
	"wpd.fsm.v1.LastBackup.mount_point":       levelBackupDetails,
	"wpd.fsm.v1.RecordBackup.of_keys":         levelBackupDetails,
	"wpd.fsm.v1.LastBackup.keep_micros":       levelBackupDetails,

	"wpd.fsm.v1.Command.set_topic_defaults": LevelTopicDefaults,

	"wpd.fsm.v1.Command.set_trash_window": LevelTrash,
	"wpd.fsm.v1.Command.restore_trash":    LevelTrash,
	"wpd.fsm.v1.Command.finish_restore":   LevelTrash,
	"wpd.fsm.v1.Command.purge_trash":      LevelTrash,
	"wpd.fsm.v1.DeleteLog.keep":           LevelTrash,
	"wpd.fsm.v1.ConfigureLog.keep":        LevelTrash,
	"wpd.fsm.v1.ConfigureTopic.keep":      LevelTrash,
	"wpd.fsm.v1.Trim.keep":                LevelTrash,

	"wpd.fsm.v1.RestoreTrash.groups": LevelRestoreGroups,

	"wpd.fsm.v1.Command.commit_in_trash": LevelExactRestores,

	"wpd.fsm.v1.Command.create_import":  LevelImports,
	"wpd.fsm.v1.Command.open_import":    LevelImports,
	"wpd.fsm.v1.Command.promote_import": LevelImports,
	"wpd.fsm.v1.AdoptLog.import":        LevelImports,

	"wpd.fsm.v1.Command.set_mirror_state": LevelMirrorState,

	"wpd.fsm.v1.Command.replace_indexes": levelReplaceIndexes,

	"wpd.fsm.v1.Command.accept_loss": LevelAcceptedLoss,

	"wpd.fsm.v1.GrantChain.journal_buckets": LevelJournalBuckets,

	"wpd.fsm.v1.Command.fork_topic": LevelTopicForks,
	"wpd.fsm.v1.ForkLog.base":       LevelCleaning,

	"wpd.fsm.v1.Command.set_token": LevelLogins,
	"wpd.fsm.v1.Token.changes":     LevelLogins,
	"wpd.fsm.v1.Token.subject":     LevelLogins,
	"wpd.fsm.v1.Token.user":        LevelLogins,
	"wpd.fsm.v1.Token.verifier":    LevelLogins,
	"wpd.fsm.v1.Token.decoy_key":   LevelLogins,
	"wpd.fsm.v1.Token.claim":       LevelLogins,

	"wpd.fsm.v1.Command.create_token": LevelTokens,
	"wpd.fsm.v1.Command.revoke_token": LevelTokens,
	"wpd.fsm.v1.Command.resume_token": LevelTokens,
	"wpd.fsm.v1.CreateLog.creator":    LevelTokens,
	"wpd.fsm.v1.Command.collected":    LevelCollection,
}

// LevelError refuses a command before it is proposed: a node may not know it yet, and
// would stop.
type LevelError struct{ Need, Have uint64 }

func (e *LevelError) Error() string {
	return fmt.Sprintf("this needs feature level %d, the cluster is at %d: once all nodes run this version, wpd cluster upgrade raises it", e.Need, e.Have)
}

// Require returns a *LevelError if the cluster is below a feature level.
func (s *State) Require(level uint64) error {
	if have := max(s.cluster.Feature, 1); level > have { // 0: there is no cluster yet
		return &LevelError{Need: level, Have: have}
	}
	return nil
}

// Proposable says whether the cluster's feature level allows a command. Errors:
// *LevelError.
func (s *State) Proposable(c *fsmpb.Command) error {
	if c.GetSetTrashWindow() != nil && len(NodesBehind(s, LevelServed)) == 0 {
		return nil // the migration sets it before the level
	}
	need := uint64(1)
	anyPart(c.ProtoReflect(), func(m protoreflect.Message) bool {
		m.Range(func(fd protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
			need = max(need, levels[fd.FullName()], configLevels[fd.FullName()])
			return true
		})
		return false
	})
	return s.Require(need)
}
