package fsm

import (
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// Result is what became of a command. Beside Err, the constructor of each
// command says which member it sets; the others are zero.
type Result struct {
	Err        error // why the command was refused; nil if it was not
	Epoch      fragment.Epoch
	Log        *Log // as it is after the command; read-only
	Attachment fragment.Attachment
	Generation fragment.Generation
	Job        fragment.Job
	Deleted    *[]*Log      // read-only; a pointer keeps Result comparable
	Trash      *TrashChange // nil if the command has not changed the trash; read-only
}

// Apply runs the command of raft index on the state. A refused command leaves
// the state as it is, but for the index, and says why in Result.Err.
//
// The error is nil, an *UnknownCommandError or a *BreachError, both an
// ErrStop: then nothing was changed and the node must stop.
func (s *State) Apply(index uint64, c *fsmpb.Command) (Result, error) {
	if index <= s.applied {
		return Result{}, &BreachError{Index: index, Reason: fmt.Sprintf("index %d is already applied", s.applied)}
	}
	if err := checkKnown(c); err != nil {
		return Result{}, &UnknownCommandError{Index: index, Reason: err.Error()}
	}
	logs := s.logs.Len()
	r, err := s.dispatch(index, c)
	if b, ok := errors.AsType[*BreachError](err); ok {
		b.Index = index
		return Result{}, b
	}
	s.applied = index
	if err != nil {
		return Result{Err: err}, nil
	}
	droppedLog := s.logs.Len() < logs // a new generation deletes the unfinished snapshots of the old one
	if s.cluster.Feature >= LevelCollection && (needsCheckpoint(c) || droppedLog) {
		s.collection.Changed = index
	}
	return r, nil
}

// dispatch returns a refusal, or a *BreachError, as its error. The functions
// that it calls change nothing before they have refused what they refuse.
func (s *State) dispatch(index uint64, c *fsmpb.Command) (Result, error) {
	if init := c.GetInitCluster(); init != nil {
		return s.initCluster(init)
	}
	if s.cluster.ID.IsZero() {
		return Result{}, ErrNoCluster
	}
	switch k := c.GetCommand().(type) {
	case *fsmpb.Command_SetFeature:
		return s.setFeature(k.SetFeature)
	case *fsmpb.Command_RegisterBoot:
		return s.registerBoot(k.RegisterBoot)
	case *fsmpb.Command_RemoveNode:
		return s.removeNode(k.RemoveNode)
	case *fsmpb.Command_GrantChain:
		return s.grantChain(k.GrantChain)
	case *fsmpb.Command_BeginSeal:
		return s.beginSeal(k.BeginSeal)
	case *fsmpb.Command_AddCut:
		return s.addCut(k.AddCut)
	case *fsmpb.Command_MergeCuts:
		return s.mergeCuts(k.MergeCuts)
	case *fsmpb.Command_Seal:
		return s.seal(k.Seal)
	case *fsmpb.Command_CreateLog:
		return s.createLog(k.CreateLog)
	case *fsmpb.Command_ForkLog:
		return s.forkLog(k.ForkLog)
	case *fsmpb.Command_DeleteLog:
		return s.deleteLog(k.DeleteLog)
	case *fsmpb.Command_ConfigureLog:
		return s.configureLog(k.ConfigureLog)
	case *fsmpb.Command_CreateTopic:
		return s.putTopic(s.planNewTopic(k.CreateTopic))
	case *fsmpb.Command_ForkTopic:
		return s.putTopic(s.planTopicFork(k.ForkTopic))
	case *fsmpb.Command_ConfigureTopic:
		return s.configureTopic(k.ConfigureTopic)
	case *fsmpb.Command_DeleteTopic:
		return s.deleteTopic(k.DeleteTopic)
	case *fsmpb.Command_CreateImport:
		return s.putTopic(s.planImport(k.CreateImport))
	case *fsmpb.Command_OpenImport:
		return s.openImport(k.OpenImport)
	case *fsmpb.Command_PromoteImport:
		return s.promoteImport(k.PromoteImport)
	case *fsmpb.Command_SetMirrorState:
		return s.setMirrorState(k.SetMirrorState)
	case *fsmpb.Command_RegisterBroker:
		return Result{}, s.registerBroker(k.RegisterBroker)
	case *fsmpb.Command_Attach:
		return s.attach(k.Attach)
	case *fsmpb.Command_Detach:
		return s.detach(k.Detach)
	case *fsmpb.Command_OpenExclusive:
		return s.openExclusive(k.OpenExclusive, false)
	case *fsmpb.Command_ReleaseExclusive:
		return s.openExclusive(k.ReleaseExclusive, true)
	case *fsmpb.Command_Trim:
		return s.trim(k.Trim)
	case *fsmpb.Command_NextIncarnation:
		return s.nextIncarnation(k.NextIncarnation)
	case *fsmpb.Command_AdoptChain:
		return s.adoptChain(k.AdoptChain)
	case *fsmpb.Command_ReplaceIndexes:
		return replaceIndexes(s, k.ReplaceIndexes)
	case *fsmpb.Command_AdoptLog:
		return s.adoptLog(k.AdoptLog)
	case *fsmpb.Command_AdoptExtents:
		return s.adoptExtents(k.AdoptExtents)
	case *fsmpb.Command_SetBase:
		return s.setBase(k.SetBase)
	case *fsmpb.Command_SetValueSpan:
		return s.setValueSpan(k.SetValueSpan)
	case *fsmpb.Command_BeginSnapshot:
		return s.beginSnapshot(k.BeginSnapshot)
	case *fsmpb.Command_CommitSnapshot:
		return s.commitSnapshot(k.CommitSnapshot)
	case *fsmpb.Command_AbortSnapshot:
		return s.abortSnapshot(k.AbortSnapshot)
	case *fsmpb.Command_DeleteSnapshot:
		return s.deleteSnapshot(k.DeleteSnapshot)
	case *fsmpb.Command_PinSnapshot:
		return pinSnapshot(s, k.PinSnapshot)
	case *fsmpb.Command_SetTopicDefaults:
		return Result{}, s.setTopicDefaults(k.SetTopicDefaults)
	case *fsmpb.Command_SetTrashWindow:
		return Result{}, s.setTrashWindow(k.SetTrashWindow)
	case *fsmpb.Command_RestoreTrash:
		return s.restoreTrash(k.RestoreTrash)
	case *fsmpb.Command_FinishRestore:
		s.finishRestore(k.FinishRestore)
		return Result{}, nil
	case *fsmpb.Command_CommitInTrash:
		commitInTrash(s, k.CommitInTrash)
		return Result{}, nil
	case *fsmpb.Command_PurgeTrash:
		return s.purgeTrash(k.PurgeTrash), nil
	case *fsmpb.Command_SetHold:
		return s.setHold(k.SetHold)
	case *fsmpb.Command_ReleaseHold:
		return s.releaseHold(k.ReleaseHold)
	case *fsmpb.Command_Expire:
		return s.expire(k.Expire)
	case *fsmpb.Command_BeginCompaction:
		return s.beginCompaction(index, k.BeginCompaction)
	case *fsmpb.Command_Compact:
		return s.compact(k.Compact)
	case *fsmpb.Command_RetireChains:
		return s.retireChains(k.RetireChains)
	case *fsmpb.Command_CutsDone:
		return s.cutsDone(k.CutsDone)
	case *fsmpb.Command_Collected:
		return s.collected(k.Collected)
	case *fsmpb.Command_AcceptJournalLoss:
		return s.acceptJournalLoss(k.AcceptJournalLoss)
	case *fsmpb.Command_AcceptLoss:
		return acceptLoss(s, k.AcceptLoss)
	case *fsmpb.Command_CreateToken:
		return Result{}, s.createToken(tokenOf(k.CreateToken.GetToken()))
	case *fsmpb.Command_SetToken:
		return Result{}, s.setToken(k.SetToken)
	case *fsmpb.Command_RevokeToken:
		return Result{}, s.setTokenState(k.RevokeToken.GetName(), TokenRevoked)
	case *fsmpb.Command_ResumeToken:
		return Result{}, s.setTokenState(k.ResumeToken.GetName(), TokenActive)
	case *fsmpb.Command_RecordBackup:
		return Result{}, s.recordBackup(k.RecordBackup)
	case *fsmpb.Command_ForgetBackupTarget:
		forgetBackupTarget(s, k.ForgetBackupTarget.GetTarget())
		return Result{}, nil
	case *fsmpb.Command_RequestCuts:
		s.collection.CutsRequested = index
		return Result{}, nil
	case *fsmpb.Command_PauseCollection:
		s.collection.Paused = k.PauseCollection.GetPaused()
		return Result{}, nil
	case *fsmpb.Command_BeginCollection:
		return Result{}, nil
	}
	// Only reached if the proto file has a command that this switch lacks.
	return Result{}, &BreachError{Reason: fmt.Sprintf("command %T is not implemented", c.GetCommand())}
}
