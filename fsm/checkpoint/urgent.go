package checkpoint

import (
	"slices"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/topics"
)

// Urgent reports whether a command must reach the bucket at once. s is the state before it. Every command must,
// unless it is listed here as harmless to lose. All that comes with a steady load has to be, because a checkpoint costs
// about ten requests.
func Urgent(s *fsm.State, c *fsmpb.Command) bool {
	switch c := c.GetCommand().(type) {
	// The chains tell it.
	case *fsmpb.Command_GrantChain, *fsmpb.Command_BeginSeal, *fsmpb.Command_Seal, *fsmpb.Command_AddCut, *fsmpb.Command_MergeCuts,
		*fsmpb.Command_Attach, *fsmpb.Command_Detach:
		return false
	// A recovery keeps whatever may be a part of a large value.
	case *fsmpb.Command_SetValueSpan:
		return false
	// There is nothing to protect yet, and a node registers at every start.
	case *fsmpb.Command_InitCluster, *fsmpb.Command_RegisterBoot, *fsmpb.Command_RegisterBroker:
		return false
	// Losing it only keeps more: no object is deleted before an ordinary checkpoint has released it.
	case *fsmpb.Command_Expire, *fsmpb.Command_ReleaseHold, *fsmpb.Command_SetBase, *fsmpb.Command_DeleteSnapshot, *fsmpb.Command_PurgeTrash,
		*fsmpb.Command_BeginCompaction, *fsmpb.Command_Compact, *fsmpb.Command_RetireChains:
		return false
	// It is about work under way, which ends with the cluster and is begun again.
	case *fsmpb.Command_RequestCuts, *fsmpb.Command_CutsDone, *fsmpb.Command_BeginCollection, *fsmpb.Command_Collected,
		*fsmpb.Command_BeginSnapshot, *fsmpb.Command_AbortSnapshot, *fsmpb.Command_PinSnapshot, *fsmpb.Command_FinishRestore:
		return false
	// Losing it only refuses more: the log stays exclusive, and a recovery suspends every token.
	case *fsmpb.Command_ReleaseExclusive, *fsmpb.Command_ResumeToken:
		return false
	// The next importer takes its generation from the clock.
	case *fsmpb.Command_OpenImport:
		return false

	// The chains tell of a log that has entries. One without is created again by its next writer.
	case *fsmpb.Command_CreateLog:
		return !c.CreateLog.GetInternal() && isEncrypted(c.CreateLog)
	case *fsmpb.Command_CreateTopic:
		return isEncrypted(c.CreateTopic) || exceedsDefaults(s, c.CreateTopic.GetConfig())
	// A recovery fences every exclusive writer, but a fenced one opens the log again unless its term is too low.
	case *fsmpb.Command_OpenExclusive:
		l, ok := s.Log(fragment.LogID(c.OpenExclusive.GetLog()))
		return ok && max(uint64(c.OpenExclusive.GetTerm()), c.OpenExclusive.GetTerm64()) > l.Term()
	// Losing it only keeps more, unless the trash gets an item: the attach records tell of a trim, but not of that.
	case *fsmpb.Command_Trim:
		return c.Trim.GetKeep() != nil && s.TrashWindow() != 0
	// An unused internal log and an expired stream are deleted again.
	case *fsmpb.Command_DeleteLog:
		l, ok := s.Log(fragment.LogID(c.DeleteLog.GetLog()))
		return ok && !fsm.Internal(l.Name) && !isExpiry(l, c.DeleteLog)
	// A known target only looks older. One that is forgotten is not searched before a loss is accepted.
	case *fsmpb.Command_RecordBackup:
		target := c.RecordBackup.GetBackup().GetTarget()
		return target != "" && !slices.ContainsFunc(fsm.BackupTargets(s), func(b fsm.LastBackup) bool { return b.Target == target })
	// Collection only stays paused.
	case *fsmpb.Command_PauseCollection:
		return c.PauseCollection.GetPaused()
	// A hold that moves forward, as those of cursors do, only keeps more at its old place.
	case *fsmpb.Command_SetHold:
		return keepsMore(s, c.SetHold)
	}
	return true
}

// isEncrypted reports whether a log that is created again would lack a key.
func isEncrypted(c *fsmpb.CreateLog) bool { return len(c.GetConfig().GetKeyId()) > 0 }

// exceedsDefaults reports whether a topic keeps records that it would lose if it were created again with the defaults.
func exceedsDefaults(s *fsm.State, c *fsmpb.LogConfig) bool {
	defaults := topics.ParseDefaults(s.TopicDefaults())
	exceeds := func(limit uint64, name string, unit uint64) bool {
		byDefault, err := strconv.ParseUint(defaults[name], 10, 64)
		isLimited := err == nil // it is not set, or -1
		return isLimited && (limit == 0 || limit/unit > max(byDefault, 1))
	}
	policy, set := defaults[topics.CleanupPolicy]
	compaction := c.GetCompaction()
	if strings.Contains(policy, topics.Compact) && (!compaction.GetEnabled() || delaysCleaning(defaults, compaction)) {
		return true
	}
	deletes := !set || strings.Contains(policy, "delete")
	return deletes && (exceeds(uint64(c.GetRetentionAgeMicros()), "retention.ms", 1000) || exceeds(c.GetRetentionBytes(), "retention.bytes", 1))
}

// delaysCleaning reports whether values or tombstones stay longer than the defaults say.
func delaysCleaning(defaults topics.Defaults, c *fsmpb.KeyCompaction) bool {
	longer := func(micros int64, name string) bool {
		byDefault, _ := strconv.ParseInt(defaults[name], 10, 64) // one that is not set is 0, as in the command
		return micros/1000 > byDefault
	}
	return longer(c.GetMinLagMicros(), "min.compaction.lag.ms") || longer(c.GetTombstoneAgeMicros(), "delete.retention.ms")
}

// isExpiry reports whether a deletion is that of an HTTP stream by its own settings, which never asks for the trash.
func isExpiry(l *fsm.Log, c *fsmpb.DeleteLog) bool {
	return c.GetKeep() == nil && l.Config.Attributes != ""
}

func keepsMore(s *fsm.State, c *fsmpb.SetHold) bool {
	l, ok := s.Log(fragment.LogID(c.GetLog()))
	if !ok {
		return false
	}
	from := max(fragment.LSN(c.GetFrom()), l.Start())
	for _, h := range l.Holds {
		if h.Name == c.GetName() {
			return from < h.From
		}
	}
	return true
}
