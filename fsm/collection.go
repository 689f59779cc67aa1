package fsm

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// Collection is the replicated state of garbage collection. It is zero below LevelCollection.
type Collection struct {
	// Paused stops compaction and the deletion of objects.
	Paused bool
	// Changed is the raft index of the last command that may have left garbage, or that
	// only a checkpoint can tell the bucket about.
	Changed uint64
	// CutsRequested is the raft index of the last RequestCuts.
	CutsRequested uint64
	// Point is the raft index of the newest checkpoint whose garbage is all deleted.
	Point uint64
	// Time is when the last collection ended; 0: none has.
	Time fragment.Micros
	// Objects and Bytes count what all collections have deleted.
	Objects, Bytes uint64
}

// Pending reports whether a collection has anything to record or to delete.
func (c Collection) Pending() bool { return c.Changed > c.Point }

// Collection returns the state of garbage collection.
func (s *State) Collection() Collection { return s.collection }

// NewRequestCuts asks the writer of each open chain to cut it so that all that is durable
// can be compacted, and then to propose NewCutsDone.
func NewRequestCuts() *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_RequestCuts{RequestCuts: &fsmpb.RequestCuts{}}}
}

// NewCutsDone records that a chain's writer has served the request with that raft index.
// Refused with *NotFoundError.
func NewCutsDone(e fragment.Epoch, request uint64) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_CutsDone{CutsDone: &fsmpb.CutsDone{Epoch: uint64(e), Request: request}}}
}

// NewPauseCollection sets Collection.Paused.
func NewPauseCollection(paused bool) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_PauseCollection{PauseCollection: &fsmpb.PauseCollection{Paused: paused}}}
}

// NewBeginCollection only advances the applied index, which names the next checkpoint.
func NewBeginCollection() *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_BeginCollection{BeginCollection: &fsmpb.BeginCollection{}}}
}

// NewCollected records the end of a collection. point is the raft index of the checkpoint
// whose garbage is all deleted, or 0. objects and bytes are what this collection deleted.
func NewCollected(point uint64, now fragment.Micros, objects, bytes uint64) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_Collected{Collected: &fsmpb.Collected{
		Point: point, TimeMicros: int64(now), Objects: objects, Bytes: bytes,
	}}}
}

func (s *State) cutsDone(c *fsmpb.CutsDone) (Result, error) {
	old, err := s.chain(fragment.Epoch(c.GetEpoch()))
	if err != nil {
		return Result{}, err
	}
	next := *old
	next.CutsDone = max(old.CutsDone, min(c.GetRequest(), s.collection.CutsRequested))
	s.putChain(&next)
	return Result{Epoch: next.Epoch}, nil
}

func (s *State) collected(c *fsmpb.Collected) (Result, error) {
	x := &s.collection
	x.Point = max(x.Point, min(c.GetPoint(), s.applied))
	x.Time = fragment.Micros(c.GetTimeMicros())
	x.Objects += c.GetObjects()
	x.Bytes += c.GetBytes()
	return Result{}, nil
}

// needsCheckpoint reports whether a command moves Collection.Changed. Those that are not
// listed leave no garbage, and a recovery either finds their effect in the chains or does
// not need it.
func needsCheckpoint(c *fsmpb.Command) bool {
	switch c.GetCommand().(type) {
	case *fsmpb.Command_InitCluster, *fsmpb.Command_SetFeature, *fsmpb.Command_NextIncarnation, *fsmpb.Command_Seal,
		*fsmpb.Command_CreateLog, *fsmpb.Command_ForkLog, *fsmpb.Command_DeleteLog, *fsmpb.Command_ConfigureLog,
		*fsmpb.Command_CreateTopic, *fsmpb.Command_ForkTopic, *fsmpb.Command_ConfigureTopic, *fsmpb.Command_DeleteTopic,
		*fsmpb.Command_Trim, *fsmpb.Command_SetBase, *fsmpb.Command_Expire, *fsmpb.Command_SetHold, *fsmpb.Command_ReleaseHold,
		*fsmpb.Command_BeginSnapshot, *fsmpb.Command_CommitSnapshot, *fsmpb.Command_AbortSnapshot, *fsmpb.Command_DeleteSnapshot,
		*fsmpb.Command_SetTrashWindow, *fsmpb.Command_RestoreTrash, *fsmpb.Command_FinishRestore, *fsmpb.Command_PurgeTrash, *fsmpb.Command_CommitInTrash,
		*fsmpb.Command_CreateImport, *fsmpb.Command_PromoteImport, *fsmpb.Command_SetMirrorState, *fsmpb.Command_SetTopicDefaults,
		*fsmpb.Command_CreateToken, *fsmpb.Command_SetToken, *fsmpb.Command_RevokeToken, *fsmpb.Command_ResumeToken,
		*fsmpb.Command_Compact, *fsmpb.Command_ReplaceIndexes, *fsmpb.Command_RetireChains, *fsmpb.Command_PauseCollection,
		*fsmpb.Command_AcceptLoss:
		return true
	}
	return c.GetSetValueSpan().GetLast() != 0
}
