package node

import (
	"cmp"
	"context"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
	"github.com/wpd-io/wpd/wal"
)

// status is the part of Status about journals.
func (j *localJournals) status(logs *wal.Service, requests *requestHistory) *adminv1.Journals {
	buckets := j.buckets.status(requests.journalRates())
	if j.store == nil {
		return &adminv1.Journals{Buckets: buckets}
	}
	st, disk := logs.JournalStatus(), j.store.Stats()
	m := &adminv1.Journals{
		Buckets: buckets, Unsealable: j.buckets.unsealable(j.member),

		Logs: uint64(st.Logs), FallbackLogs: uint64(st.Fallback), FallbackReason: st.Reason, Failing: st.Failing, Slow: st.Slow,
		Files: uint64(disk.Journals), FileBytes: uint64(disk.FileBytes), FsyncMicros: uint64(disk.Fsync.Microseconds()),
		NotUploadedBytes: uint64(disk.PendingBytes), OldestMicros: uint64(disk.OldestAge.Microseconds()),
	}
	j.member.View(func(s *fsm.State) {
		for c := range s.Unsealed() {
			if c.Kind != fsm.KindJournal || c.State != fsm.ChainSealing {
				continue
			}
			sealing := &adminv1.SealingChain{ChainEpoch: uint64(c.Epoch), Members: c.Journals, InBuckets: len(c.JournalBuckets) > 0}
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

// meterPlace has a journal bucket's requests counted. The bucket is opened in the background, so it also
// gives it the values of the start's context, such as a command's logger, which the main bucket gets too.
func meterPlace(start context.Context, p *bucketjournal.Place) *bucketjournal.Meter {
	meter := &bucketjournal.Meter{URL: p.URL}
	open := p.Open
	p.Open = func(attempt context.Context) (*blobstore.Bucket, func() error, error) {
		ctx, cancel := context.WithCancel(context.WithoutCancel(start))
		defer cancel()
		defer context.AfterFunc(attempt, cancel)()
		b, closeBucket, err := open(ctx)
		if err != nil {
			return nil, nil, err
		}
		return meter.Watch(b), closeBucket, nil
	}
	return meter
}

// problems returns, for each journal bucket, why it cannot be used, or nil.
func (j *journalBuckets) problems() (all []error) {
	for i, b := range j.set.Status() {
		all = append(all, cmp.Or(b.Err, j.meters[i].Failure()))
	}
	return all
}

// status describes the journal buckets. rates has an element for each.
func (j *journalBuckets) status(rates []journalRate) (all []*adminv1.JournalBucket) {
	problems := j.problems()
	for i, b := range j.set.Status() {
		x := &adminv1.JournalBucket{Url: b.URL, MemberId: b.ID, RequestsPerHour: rates[i].requests, DollarsPerMonth: requestbudget.RoundDollars(rates[i].dollars)}
		x.CanSeal = b.CanSeal && j.meters[i].Failure() == nil
		if problems[i] != nil {
			x.Problem = problems[i].Error()
		}
		all = append(all, x)
	}
	return all
}

// counts is the part of Stats about the journal buckets.
func (j *journalBuckets) counts() (all []*adminv1.JournalBucketCounts) {
	for _, m := range j.meters {
		all = append(all, journalCountsOf(m.URL, m.Counts()))
	}
	return all
}

func journalCountsOf(url string, c bucketjournal.MeterCounts) *adminv1.JournalBucketCounts {
	return &adminv1.JournalBucketCounts{Url: url, Requests: requestCountsOf(c.Requests), CreatedBytes: c.CreatedBytes}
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
	if err := checkSameJournalBuckets(ctx, n, fragment.Epoch(chain)); err != nil {
		return nil, err
	}
	lost, err := logs.AcceptJournalLoss(ctx, fragment.Epoch(chain))
	if err == nil { // wpd verify --bucket looks for the accepted loss in the ordinary checkpoints
		if err := n.saver.SaveOrdinary(ctx); err != nil {
			n.cfg.Logger.Warn("a loss of journals is accepted, but no checkpoint has that yet", "chain", chain, "err", err)
		}
	}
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
