package node

import (
	"context"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal"
)

// status is the part of Status about journals.
func (j *localJournals) status(logs *wal.Service) *adminv1.Journals {
	if j.store == nil {
		return &adminv1.Journals{}
	}
	st, disk := logs.JournalStatus(), j.store.Stats()
	m := &adminv1.Journals{
		Logs: uint64(st.Logs), FallbackLogs: uint64(st.Fallback), FallbackReason: st.Reason, Failing: st.Failing,
		Files: uint64(disk.Journals), FileBytes: uint64(disk.FileBytes), FsyncMicros: uint64(disk.Fsync.Microseconds()),
		NotUploadedBytes: uint64(disk.PendingBytes), OldestMicros: uint64(disk.OldestAge.Microseconds()),
	}
	j.member.View(func(s *fsm.State) {
		for c := range s.Unsealed() {
			if c.Kind != fsm.KindJournal || c.State != fsm.ChainSealing {
				continue
			}
			sealing := &adminv1.SealingChain{ChainEpoch: uint64(c.Epoch), Members: c.Journals}
			for _, b := range c.JournalBuckets {
				sealing.Members = append(sealing.Members, b.URL)
			}
			if err := st.Blocked[c.Epoch]; err != nil {
				sealing.Problem = err.Error()
			}
			m.Sealing = append(m.Sealing, sealing)
		}
	})
	return m
}

// AcceptJournalLoss lets a chain be sealed although too few of its journals answer, and waits for
// that. Entries that were acknowledged and not uploaded may be lost. It returns the ranges of LSNs
// that readers now see as lost; those LSNs are never reused. Status lists the chains that are
// waiting for journals. Errors: api.ErrNotFound, api.ErrInvalid (the chain does not wait for
// journals), api.ErrForbidden (a node whose journal is missing still answers Raft).
func (n *Node) AcceptJournalLoss(ctx context.Context, chain uint64) ([]*adminv1.LostRange, error) {
	logs, err := n.router.AwaitLocal(ctx)
	if err != nil {
		return nil, err
	}
	lost, err := logs.AcceptJournalLoss(ctx, fragment.Epoch(chain))
	var all []*adminv1.LostRange
	n.member.View(func(s *fsm.State) {
		for _, x := range lost {
			if l, ok := s.Log(x.Log); ok {
				all = append(all, &adminv1.LostRange{LogName: l.Name, LogId: uint64(l.ID), FromLsn: uint64(x.From), ToLsn: uint64(x.To)})
			}
		}
	})
	return all, err
}

// answersRaft is journal.Cluster.Running.
func (n *Node) answersRaft(identity string) (grpcAddr string, ok bool) {
	return n.router.AddressOf(identity), cluster.AnswersRaft(n.member, identity)
}
