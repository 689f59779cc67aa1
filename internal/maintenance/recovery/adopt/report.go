package adopt

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/retention"
)

// Report is what a recovery found and did, or would do.
type Report struct {
	Cluster     string `json:"cluster"`
	Incarnation uint64 `json:"incarnation"` // the new one
	Node        string `json:"node_id"`
	Identity    string `json:"identity"` // of the only member
	// Base says which metadata the recovery starts from: "checkpoint", "snapshot",
	// "data directory", "records" (of a stateless node) or "none". BaseReason says why.
	Base       string `json:"base"`
	BaseReason string `json:"base_reason"`
	// RaftIndex is the base's applied index. BucketRaftIndex is the highest index that an
	// object of the same incarnation records, or 0. If it is higher, the base was behind by
	// that much.
	RaftIndex       uint64 `json:"raft_index"`
	BucketRaftIndex uint64 `json:"bucket_raft_index"`
	// Chains and LogsTotal are the totals after the recovery. ChainsAdopted counts the chains
	// that the base lacked, and ChainsSealed those that it did not record as sealed.
	Chains        int `json:"chains"`
	ChainsAdopted int `json:"chains_adopted"`
	ChainsSealed  int `json:"chains_sealed"`
	LogsTotal     int `json:"logs_total"`
	Fenced        int `json:"logs_fenced"` // logs whose exclusive writers must open them again
	// Logs are the logs found on chains that the base lacked or did not record as sealed.
	Logs      []RecoveredLog `json:"logs"`
	Dropped   []DroppedLog   `json:"logs_dropped"`
	Removed   []string       `json:"nodes_removed"` // identities
	Conflicts []string       `json:"conflicts"`
	// Lost are the entries that the metadata know of and the bucket lacks, by log name
	// and LSN. A recovery succeeds in spite of them, and their LSNs are not used again.
	Lost []LostRange `json:"lost"`
	// SetBack are the cursors, offsets of groups and holds that were beyond the end of their log, by log name.
	SetBack []SetBack `json:"set_back"`
	// JournalsLostSince is the time from which acknowledged entries may be lost for lack of journals.
	// MayBeAhead are the positions that were committed since, by kind and name.
	JournalsLostSince time.Time       `json:"journals_lost_since,omitzero"`
	MayBeAhead        []AheadPosition `json:"may_be_ahead,omitempty"`
	// Aborted are the transactions that were open, by id. Those of a log in StatesLost follow, without a producer.
	Aborted []AbortedTransaction `json:"transactions_aborted,omitempty"`
	// Importing names the logs and topics whose import has not ended, so that they may be incomplete.
	Importing []string `json:"logs_importing,omitempty"`
	// FeatureLevel is the cluster's feature level after the recovery.
	FeatureLevel uint64 `json:"feature_level"`
	// CollectionPaused says that garbage collection is paused, either as before the recovery
	// or because of conflicts or outdated metadata.
	CollectionPaused bool `json:"collection_paused"`
	// Expired names the logs that have entries beyond their age limit, or have expired as streams.
	// RetentionPaused counts the logs that have api.RecoveryHold, from this recovery or an earlier one.
	Expired         []string `json:"logs_expired,omitempty"`
	RetentionPaused uint64   `json:"retention_paused_logs,omitempty"`
	// TrashItems counts the items of the trash. Its window begins anew for them.
	TrashItems int `json:"trash_items,omitempty"`
	// TrashWindowReset says that no metadata tell the window of the trash. So the trash is
	// empty and has the default window, also if the cluster had it off.
	TrashWindowReset bool `json:"trash_window_reset,omitempty"`
	// ChainsReindexed are the chains that get new indexes, in place of lost or incomplete ones.
	ChainsReindexed []uint64 `json:"chains_reindexed,omitempty"`
	// CleaningsUndone names the logs whose cleaned part was damaged, and that get back what it had replaced.
	CleaningsUndone []string `json:"cleanings_undone,omitempty"`
	// CleaningsUndoneInPart are those of them that keep a lost range. A key that was written there shows its earlier value.
	CleaningsUndoneInPart []string `json:"cleanings_undone_in_part,omitempty"`
	// StatesLost names the logs that have lost their state with those indexes: their producers, the state
	// of their HTTP stream, and their open transactions.
	StatesLost []string `json:"states_lost,omitempty"`
	// CommitsInDoubt describes the transactions that those logs abort although they may have been committed.
	CommitsInDoubt []string `json:"commits_in_doubt,omitempty"`
	// JournalsMissing says for each chain with too few intact journals what is wrong with the others.
	JournalsMissing []string `json:"journals_missing,omitempty"`
	// ClusterObjectLost says that the bucket lacked an intact cluster.json, which the recovery writes again.
	ClusterObjectLost bool `json:"cluster_object_lost,omitempty"`
	// TokensSuspended counts the tokens that are not valid until an admin resumes them.
	TokensSuspended int `json:"tokens_suspended"`
	// Keys has the ids of the keys that encrypted logs need, each with the names of those logs.
	Keys map[string][]string `json:"keys,omitempty"`
	// MetadataDamage says why the base may lack the last records of a stateless node.
	MetadataDamage string `json:"metadata_damage,omitempty"`
	// MetadataOutdated says that garbage collection has deleted objects that the base leads to, so that the recovery
	// has taken compactions, trims and deletions from the bucket. Collected are the entries that count as trimmed
	// for that reason. Nothing tells whether some of them were lost instead.
	MetadataOutdated bool        `json:"metadata_outdated,omitempty"`
	Collected        []LostRange `json:"collected,omitempty"`
	// JournalsDropped names the logs and topics that get durability bucket, because the new node has no journals.
	JournalsDropped []string `json:"journals_dropped,omitempty"`
	// JournalDefaultDropped says that the defaults for new topics lose durability journal, for the same reason.
	JournalDefaultDropped bool `json:"journal_default_dropped,omitempty"`
	// JournalBucketsMissing says that the journals of a chain in JournalsMissing are buckets.
	JournalBucketsMissing bool `json:"journal_buckets_missing,omitempty"`
	// JournalBucketsNeeded says that the new node is stateless, and that logs or the defaults keep durability journal.
	JournalBucketsNeeded bool `json:"journal_buckets_needed,omitempty"`
	// OriginalJournalBuckets are those that a backup names. The recovery takes nothing from them, and leaves them as they are.
	OriginalJournalBuckets []string `json:"original_journal_buckets,omitempty"`
}

// LostRange is the LSNs [From, To) of a log. To is 0 if the number of lost entries is unknown;
// it may be zero.
type LostRange struct {
	Name string         `json:"name"`
	ID   fragment.LogID `json:"log_id"`
	From fragment.LSN   `json:"from"`
	To   fragment.LSN   `json:"to"`
	// Cleaned says that the range is the log's whole cleaned part, of which some entries may be left.
	Cleaned bool `json:"cleaned,omitempty"`
}

// The states of a RecoveredLog.
const (
	logAdopted = "adopted" // the base lacked it
	logMoved   = "went on" // it was attached again after the base was saved
	logKnown   = "known"   // it is where the base says
)

// RecoveredLog is a log that a recovery found in the bucket.
type RecoveredLog struct {
	Name      string         `json:"name"`
	ID        fragment.LogID `json:"log_id"`
	State     string         `json:"state"`
	First     fragment.LSN   `json:"first_lsn"`
	Tail      fragment.LSN   `json:"tail"`
	Missing   bool           `json:"missing,omitempty"`   // objects after the tail are lost, and may have held more entries
	Exclusive bool           `json:"exclusive,omitempty"` // its writers must open it again
}

// DroppedLog is a deleted log of which the bucket or the metadata still has traces.
type DroppedLog struct {
	Name   string         `json:"name"`
	ID     fragment.LogID `json:"log_id"`
	Reason string         `json:"reason"`
}

func newReport(in Input) *Report {
	rep := &Report{
		Cluster: in.Cluster.String(), Node: in.Node.Name, Identity: in.Node.Identity, RaftIndex: in.Base.AppliedIndex(),
		Logs: []RecoveredLog{}, Dropped: []DroppedLog{}, Removed: []string{}, Conflicts: []string{},
		Base: in.BaseName, BaseReason: in.BaseReason, Lost: []LostRange{}, SetBack: []SetBack{},
	}
	if in.Damage != nil {
		rep.MetadataDamage = in.Damage.Error()
	}
	if in.Fresh {
		rep.RaftIndex = 0
	}
	for _, c := range in.Found.Chains {
		if c.Highest == in.Base.Cluster().Incarnation {
			rep.BucketRaftIndex = max(rep.BucketRaftIndex, c.Applied)
		}
	}
	for n := range in.Base.Nodes() {
		if !n.Removed {
			rep.removed(n.Identity)
		}
	}
	return rep
}

func (r *Report) conflict(format string, args ...any) {
	r.Conflicts = append(r.Conflicts, fmt.Sprintf(format, args...))
}

func (r *Report) drop(f foundLog, reason string) {
	r.Dropped = append(r.Dropped, DroppedLog{Name: f.Name, ID: f.ID, Reason: reason})
}

// lose adds a lost range, or extends the last one.
func (r *Report) lose(l *fsm.Log, from, to fragment.LSN) {
	if n := len(r.Lost); n > 0 && r.Lost[n-1].ID == l.ID && r.Lost[n-1].Name == l.Name && r.Lost[n-1].To == from {
		r.Lost[n-1].To = to
		return
	}
	r.Lost = append(r.Lost, LostRange{Name: l.Name, ID: l.ID, From: from, To: to})
}

func (r *Report) removed(identity string) { r.Removed = append(r.Removed, identity) }

func (r *Report) sortLost() {
	slices.SortFunc(r.Lost, func(a, b LostRange) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.From, b.From)) })
}

// finish fills in the totals from the final state, and sorts the lists.
func (r *Report) finish(s *fsm.State) {
	r.Chains = s.ChainCount()
	r.Keys = s.KeyUsers()
	r.RetentionPaused = retention.PausedLogs(s)
	r.LogsTotal = s.LogCount()
	for range s.Logs(fsm.BasePrefix) {
		r.LogsTotal--
	}
	for range s.Logs(fsm.SnapshotPrefix) {
		r.LogsTotal--
	}
	r.nameCleanedLosses(s)
	slices.SortFunc(r.Logs, func(a, b RecoveredLog) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	slices.Sort(r.Removed)
	r.sortLost()
	r.FeatureLevel = s.Cluster().Feature
	r.CollectionPaused = s.Collection().Paused
	for _, t := range s.Tokens() {
		if t.State == fsm.TokenSuspended {
			r.TokensSuspended++
		}
	}
}
