package cluster

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/cluster/internal/raftstore"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/storage/checkpoint"
)

type (
	// Found is what the bucket holds beyond the metadata: chains, their cuts and their seals.
	//
	// Its definition:
	//
	//	type Found struct {
	//		Chains []*offline.FoundChain // the chains that the metadata lacks, does not record as sealed, or may be wrong about
	//		// Cuts lists each chain's consecutive cuts. They start at fragment 1, or after the last
	//		// cut that the metadata has.
	//		Cuts map[fragment.Epoch][]fsm.Cut
	//		// Seals has the seal of each chain that the metadata does not record as sealed. A preview
	//		// may lack some.
	//		Seals map[fragment.Epoch]fsm.Seal
	//		// Rebuilt has the cuts of the chains whose indexes are rebuilt, or that have damaged objects.
	//		Rebuilt map[fragment.Epoch]reindex.Result
	//		// JournalsLostSince is the time from which acknowledged entries may be lost for lack of
	//		// journals, or 0 if none are.
	//		JournalsLostSince fragment.Micros
	//		// JournalGaps has what the operator has given up with the journals of each chain.
	//		JournalGaps map[fragment.Epoch]adopt.Gaps
	//		// Collected is nil unless garbage collection has deleted objects that the metadata lead to.
	//		Collected *collected.Changes
	//		// Store is the bucket, for the indexes of a cleaning that is undone; nil: none is. A preview does not use it.
	//		Store reindex.Store
	//		// Backup has the objects of all runs of the backup that the recovery takes from; nil if there is none.
	//		Backup segment.Store
	//	}
	Found = adopt.Found
	// RecoveryReport is what a recovery found and did, or would do.
	//
	// Its definition:
	//
	//	type RecoveryReport struct {
	//		Cluster     string `json:"cluster"`
	//		Incarnation uint64 `json:"incarnation"` // the new one
	//		Node        string `json:"node_id"`
	//		Identity    string `json:"identity"` // of the only member
	//		// Base says which metadata the recovery starts from: "checkpoint", "snapshot",
	//		// "data directory", "records" (of a stateless node) or "none". BaseReason says why.
	//		Base       string `json:"base"`
	//		BaseReason string `json:"base_reason"`
	//		// RaftIndex is the base's applied index. BucketRaftIndex is the highest index that an
	//		// object of the same incarnation records, or 0. If it is higher, the base was behind by
	//		// that much.
	//		RaftIndex       uint64 `json:"raft_index"`
	//		BucketRaftIndex uint64 `json:"bucket_raft_index"`
	//		// Chains and LogsTotal are the totals after the recovery. ChainsAdopted counts the chains
	//		// that the base lacked, and ChainsSealed those that it did not record as sealed.
	//		Chains        int `json:"chains"`
	//		ChainsAdopted int `json:"chains_adopted"`
	//		ChainsSealed  int `json:"chains_sealed"`
	//		LogsTotal     int `json:"logs_total"`
	//		Fenced        int `json:"logs_fenced"` // logs whose exclusive writers must open them again
	//		// Logs are the logs found on chains that the base lacked or did not record as sealed.
	//		Logs      []RecoveredLog `json:"logs"`
	//		Dropped   []DroppedLog   `json:"logs_dropped"`
	//		Removed   []string       `json:"nodes_removed"` // identities
	//		Conflicts []string       `json:"conflicts"`
	//		// Lost are the entries that the metadata know of and the bucket lacks, by log name
	//		// and LSN. A recovery succeeds in spite of them, and their LSNs are not used again.
	//		Lost []LostRange `json:"lost"`
	//		// SetBack are the cursors, offsets of groups and holds that were beyond the end of their log, by log name.
	//		SetBack []SetBack `json:"set_back"`
	//		// JournalsLostSince is the time from which acknowledged entries may be lost for lack of journals.
	//		// MayBeAhead are the positions that were committed since, by kind and name.
	//		JournalsLostSince time.Time       `json:"journals_lost_since,omitzero"`
	//		MayBeAhead        []AheadPosition `json:"may_be_ahead,omitempty"`
	//		// Aborted are the transactions that were open, by id. Those of a log in StatesLost follow, without a producer.
	//		Aborted []AbortedTransaction `json:"transactions_aborted,omitempty"`
	//		// Importing names the logs and topics whose import has not ended, so that they may be incomplete.
	//		Importing []string `json:"logs_importing,omitempty"`
	//		// FeatureLevel is the cluster's feature level after the recovery.
	//		FeatureLevel uint64 `json:"feature_level"`
	//		// CollectionPaused says that garbage collection is paused, either as before the recovery
	//		// or because of conflicts or outdated metadata.
	//		CollectionPaused bool `json:"collection_paused"`
	//		// Expired names the logs that have entries beyond their age limit, or have expired as streams.
	//		// RetentionPaused counts the logs that have api.RecoveryHold, from this recovery or an earlier one.
	//		Expired         []string `json:"logs_expired,omitempty"`
	//		RetentionPaused uint64   `json:"retention_paused_logs,omitempty"`
	//		// TrashItems counts the items of the trash. Its window begins anew for them.
	//		TrashItems int `json:"trash_items,omitempty"`
	//		// TrashWindowReset says that no metadata tell the window of the trash. So the trash is
	//		// empty and has the default window, also if the cluster had it off.
	//		TrashWindowReset bool `json:"trash_window_reset,omitempty"`
	//		// ChainsReindexed are the chains that get new indexes, in place of lost or incomplete ones.
	//		ChainsReindexed []uint64 `json:"chains_reindexed,omitempty"`
	//		// CleaningsUndone names the logs whose cleaned part was damaged, and that get back what it had replaced.
	//		CleaningsUndone []string `json:"cleanings_undone,omitempty"`
	//		// CleaningsUndoneInPart are those of them that keep a lost range. A key that was written there shows its earlier value.
	//		CleaningsUndoneInPart []string `json:"cleanings_undone_in_part,omitempty"`
	//		// StatesLost names the logs that have lost their state with those indexes: their producers, the state
	//		// of their HTTP stream, and their open transactions.
	//		StatesLost []string `json:"states_lost,omitempty"`
	//		// CommitsInDoubt describes the transactions that those logs abort although they may have been committed.
	//		CommitsInDoubt []string `json:"commits_in_doubt,omitempty"`
	//		// JournalsMissing says for each chain with too few intact journals what is wrong with the others.
	//		JournalsMissing []string `json:"journals_missing,omitempty"`
	//		// ClusterObjectLost says that the bucket lacked an intact cluster.json, which the recovery writes again.
	//		ClusterObjectLost bool `json:"cluster_object_lost,omitempty"`
	//		// TokensSuspended counts the tokens that are not valid until an admin resumes them.
	//		TokensSuspended int `json:"tokens_suspended"`
	//		// Keys has the ids of the keys that encrypted logs need, each with the names of those logs.
	//		Keys map[string][]string `json:"keys,omitempty"`
	//		// MetadataDamage says why the base may lack the last records of a stateless node.
	//		MetadataDamage string `json:"metadata_damage,omitempty"`
	//		// MetadataOutdated says that garbage collection has deleted objects that the base leads to, so that the recovery
	//		// has taken compactions, trims and deletions from the bucket. Collected are the entries that count as trimmed
	//		// for that reason. Nothing tells whether some of them were lost instead.
	//		MetadataOutdated bool        `json:"metadata_outdated,omitempty"`
	//		Collected        []LostRange `json:"collected,omitempty"`
	//		// JournalsDropped names the logs and topics that get durability bucket, because the new node has no journals.
	//		JournalsDropped []string `json:"journals_dropped,omitempty"`
	//		// JournalDefaultDropped says that the defaults for new topics lose durability journal, for the same reason.
	//		JournalDefaultDropped bool `json:"journal_default_dropped,omitempty"`
	//		// JournalBucketsMissing says that the journals of a chain in JournalsMissing are buckets.
	//		JournalBucketsMissing bool `json:"journal_buckets_missing,omitempty"`
	//		// JournalBucketsNeeded says that the new node is stateless, and that logs or the defaults keep durability journal.
	//		JournalBucketsNeeded bool `json:"journal_buckets_needed,omitempty"`
	//		// OriginalJournalBuckets are those that a backup names. The recovery takes nothing from them, and leaves them as they are.
	//		OriginalJournalBuckets []string `json:"original_journal_buckets,omitempty"`
	//	}
	RecoveryReport = adopt.Report
	// RecoveredLog is a log that a recovery found in the bucket.
	//
	// Its definition:
	//
	//	type RecoveredLog struct {
	//		Name      string    `json:"name"`
	//		ID        wpd.LogID `json:"log_id"`
	//		State     string    `json:"state"`
	//		First     wpd.LSN   `json:"first_lsn"`
	//		Tail      wpd.LSN   `json:"tail"`
	//		Missing   bool      `json:"missing,omitempty"`   // objects after the tail are lost, and may have held more entries
	//		Exclusive bool      `json:"exclusive,omitempty"` // its writers must open it again
	//	}
	RecoveredLog = adopt.RecoveredLog
	// DroppedLog is a deleted log of which the bucket or the metadata still has traces.
	//
	// Its definition:
	//
	//	type DroppedLog struct {
	//		Name   string    `json:"name"`
	//		ID     wpd.LogID `json:"log_id"`
	//		Reason string    `json:"reason"`
	//	}
	DroppedLog = adopt.DroppedLog
	// LostRange is the LSNs [From, To) of a log. To is 0 if the number of entries is unknown.
	//
	// Its definition:
	//
	//	type LostRange struct {
	//		Name string    `json:"name"`
	//		ID   wpd.LogID `json:"log_id"`
	//		From wpd.LSN   `json:"from"`
	//		To   wpd.LSN   `json:"to"`
	//		// Cleaned says that the range is the log's whole cleaned part, of which some entries may be left.
	//		Cleaned bool `json:"cleaned,omitempty"`
	//	}
	LostRange = adopt.LostRange
	// SetBack is a stored position that was beyond the end of its log after a recovery.
	//
	// Its definition:
	//
	//	type SetBack struct {
	//		Kind  string    `json:"kind"` // for example "cursor" or "hold"
	//		Name  string    `json:"name"`
	//		Log   string    `json:"log"`
	//		LogID wpd.LogID `json:"log_id"`
	//		From  wpd.LSN   `json:"from"`
	//		To    wpd.LSN   `json:"to"` // the log's end
	//	}
	SetBack = adopt.SetBack
	// AheadPosition is a cursor or a group's offset whose consumer's results may be lost.
	//
	// Its definition:
	//
	//	type AheadPosition struct {
	//		Kind  string    `json:"kind"` // "cursor" or "group"
	//		Name  string    `json:"name"`
	//		Log   string    `json:"log"`
	//		LogID wpd.LogID `json:"log_id"`
	//		Next  wpd.LSN   `json:"next_lsn"` // 0 if a transaction has yet to apply it
	//	}
	AheadPosition = adopt.AheadPosition
	// AbortedTransaction is a transaction that was open in what a recovery kept.
	//
	// Its definition:
	//
	//	type AbortedTransaction struct {
	//		ID       string   `json:"id"` // empty if the record of it is lost
	//		Producer int64    `json:"producer_id"`
	//		Epoch    int16    `json:"epoch"`
	//		Logs     []string `json:"logs"`
	//		Groups   []string `json:"groups"`
	//	}
	AbortedTransaction = adopt.AbortedTransaction
)

// Preview reports what Finish would do, and changes nothing.
func (r *Recovery) Preview(ctx context.Context, f Found) (*RecoveryReport, error) {
	_, report, err := r.adopt(ctx, f, true)
	return report, err
}

// Finish adds f to the metadata and writes the result to the data directory. It also writes a
// checkpoint, which is all that a stateless node needs. The caller must have looked for f, and sealed its
// chains, after Begin.
func (r *Recovery) Finish(ctx context.Context, f Found) (*RecoveryReport, error) {
	if goal := r.goal(f); goal != r.target {
		return nil, fmt.Errorf("recover: incarnation %d was started by another recovery while this one prepared incarnation %d: run it again", goal-1, r.target)
	}
	state, report, err := r.adopt(ctx, f, false)
	if err != nil {
		return nil, err
	}
	if r.config.Stateless {
		if err := r.base.WriteStateless(ctx, state); err != nil {
			return nil, fmt.Errorf("recover: %w", err)
		}
		return report, nil
	}
	if _, err := checkpoint.Write(ctx, r.config.Bucket, state); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if err := raftstore.Guard(func() error { return r.write(state) }); err != nil {
		return nil, fmt.Errorf("recover: write to data directory %s: %w", r.config.Dir, err)
	}
	return report, nil
}

func (r *Recovery) adopt(ctx context.Context, f Found, preview bool) (*fsm.State, *RecoveryReport, error) {
	boots, err := highestBoots(ctx, r.config.Bucket)
	if err != nil {
		return nil, nil, err
	}
	journalBuckets, err := r.hasJournalBuckets(ctx)
	if err != nil {
		return nil, nil, err
	}
	return adopt.Run(ctx, adopt.Input{
		Damage: r.base.Damage, Unproven: r.base.Unproven, Complete: r.config.Convert, Stateless: r.config.Stateless,
		Bucket: r.config.Bucket, Cluster: r.me.cluster, Found: f, JournalBuckets: journalBuckets,
		Base: r.base.State, BaseName: r.base.Name, BaseReason: r.base.Why, Fresh: r.Fresh(),
		Local: r.local, RaftIndex: r.index, PauseRetention: r.config.PauseRetention,
		Incarnation: r.goal(f), Boots: boots, Positions: r.config.Positions, Transactions: r.config.Transactions, Keys: r.config.Keys, Preview: preview,
		Node: fsm.Node{Identity: r.me.Identity, Name: r.me.Name, Boot: r.boot.Number, Nonce: r.boot.nonce, Feature: fsm.FeatureLevel},
	})
}

// hasJournalBuckets reports whether a stateless result gets journal buckets, or has had some.
func (r *Recovery) hasJournalBuckets(ctx context.Context) (bool, error) {
	s := r.base.State
	if r.config.JournalBuckets || !r.config.Stateless || !adopt.WantsJournals(s) {
		return r.config.JournalBuckets, nil
	}
	claim, err := r.claimOf(ctx, s.Cluster().Incarnation)
	if err != nil && !errs.Has[*BucketError](err) { // a damaged claim must not stop a recovery
		return false, err
	}
	if claim.Stateless { // it cannot have got durability journal in another way
		return true, nil
	}
	return adopt.LastJournalsWereBuckets(ctx, r.config.Bucket, s)
}

// goal returns the incarnation to claim: one above the highest that the bucket or any metadata
// mentions. After Begin that is the claimed one, unless another recovery has overtaken this
// one.
func (r *Recovery) goal(f Found) uint64 {
	n := max(r.begun, r.base.State.Cluster().Incarnation)
	if r.local != nil {
		n = max(n, r.local.Cluster().Incarnation)
	}
	for _, c := range f.Chains {
		n = max(n, c.Highest)
	}
	return max(r.target, n+1)
}
