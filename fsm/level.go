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

// levels are the feature levels of the commands, and of the fields in commands, that
// came after LevelServed. A new command or field must be listed here by its full name.
var levels = map[protoreflect.FullName]uint64{
	"wpd.fsm.v1.LastBackup.mount_point": levelBackupDetails,
	"wpd.fsm.v1.LastBackup.keep_micros": levelBackupDetails,
	"wpd.fsm.v1.RecordBackup.of_keys":   levelBackupDetails,

	"wpd.fsm.v1.DeleteLog.time_micros":        LevelDeletedLogs,
	"wpd.fsm.v1.PurgeTrash.deletions_through": LevelDeletedLogs,

	"wpd.fsm.v1.Token.link_key": LevelLinks,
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
	switch c.GetCommand().(type) {
	// Every release knows these, and a member needs them before the migration.
	case *fsmpb.Command_InitCluster, *fsmpb.Command_RegisterBoot, *fsmpb.Command_RemoveNode, *fsmpb.Command_BeginSeal, *fsmpb.Command_SetFeature:
		return nil
	// The migration sets the window before the level.
	case *fsmpb.Command_SetTrashWindow:
		if len(NodesBehind(s, LevelServed)) == 0 {
			return nil
		}
	}
	need := LevelServed
	anyPart(c.ProtoReflect(), func(m protoreflect.Message) bool {
		m.Range(func(fd protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
			need = max(need, levels[fd.FullName()])
			return true
		})
		return false
	})
	return s.Require(need)
}
