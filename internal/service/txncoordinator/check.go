package txncoordinator

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// If one log refuses its part of an atomic append, the other parts and their markers still move their logs' tails.
// That fails the conditions of other appends, which then move further tails. So the coordinator checks all parts of
// a conditional append before it writes any.
//
// A check is a stage without entries and without a transactional id. The log's writer applies the rules of the
// write to it, so a refusal is as final as that of the write. A check that passes stores nothing, does not wait for
// the bucket, and reserves the tail: see reservations. It promises nothing, and the write tests the condition again.

// reservePatience is how long an append waits for the reservations of others before it writes anyway.
// It outlasts the reservations of a coordinator that has died.
const reservePatience = 2 * reservationLife

// reserveBackoff separates the appends that have each reserved a part of the same logs.
var reserveBackoff = retry.Backoff{Min: 2 * time.Millisecond, Max: 100 * time.Millisecond}

// needsCheck reports whether a condition can fail in one log while another log takes its part.
func needsCheck(r api.AtomicRequest) bool {
	return len(r.Parts) > 1 && slices.ContainsFunc(r.Parts, func(p api.AtomicPart) bool { return p.IfTail != 0 })
}

// checkParts returns the logs whose tails it has reserved, or the refusal of a part. It keeps no reservation
// while it waits for that of another append, so appends cannot deadlock.
func (s *Service) checkParts(ctx context.Context, p txn.Producer, req atomicAppend) (reserved []fragment.LogID, _ error) {
	if !needsCheck(req.AtomicRequest) {
		return nil, nil
	}
	began := time.Now()
	for n := 0; ; n++ {
		reserved, contended, err := s.checkPartsOnce(ctx, p, req)
		mayWrite := !contended || time.Since(began) >= reservePatience
		if err == nil && mayWrite {
			return reserved, nil
		}
		s.releaseTails(ctx, p, reserved)
		if err != nil {
			return nil, err
		}
		if retry.Sleep(ctx, reserveBackoff.Jittered(n)) != nil {
			return nil, &api.BusyError{What: "another atomic append is about to write to the same logs"}
		}
	}
}

// checkPartsOnce checks all parts concurrently. contended says that another append has reserved one of the tails.
func (s *Service) checkPartsOnce(ctx context.Context, p txn.Producer, req atomicAppend) (reserved []fragment.LogID, contended bool, _ error) {
	failures := make([]error, len(req.Parts))
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i, part := range req.Parts {
		wg.Go(func() {
			answer, err := s.callWriter(ctx, part.Log, checkRequest(p, part))
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil:
				failures[i] = partError(req.logNames[i], err)
			case len(answer.GetAppended().GetParts()) == 0:
				contended = true
			case part.IfTail != 0:
				reserved = append(reserved, part.Log)
			}
		})
	}
	wg.Wait()
	return reserved, contended, firstRefusal(failures)
}

// releaseTails ends the reservations of an append that does not use them.
func (s *Service) releaseTails(ctx context.Context, p txn.Producer, logs []fragment.LogID) {
	ctx, cancel := context.WithTimeout(ctx, reservationLife)
	defer cancel()
	var wg sync.WaitGroup
	for _, log := range logs {
		wg.Go(func() {
			_, _ = s.callWriter(ctx, log, checkRequest(p, api.AtomicPart{Log: log})) // the reservation expires anyway
		})
	}
	wg.Wait()
}

func checkRequest(p txn.Producer, part api.AtomicPart) *peerv1.TransactRequest {
	bare := &logv1.AtomicPart{LogId: uint64(part.Log), IfTail: uint64(part.IfTail), Generation: uint64(part.Generation)}
	return &peerv1.TransactRequest{Producer: p.ID, Epoch: int32(p.Epoch), Call: &peerv1.TransactRequest_Stage{Stage: bare}}
}

// checkHere answers a check at the log's writer. The answer has one empty ack, or none if another append has reserved
// the tail. A check ends the producer's earlier reservation, so one without a condition serves as a release.
func (s *Service) checkHere(ctx context.Context, p txn.Producer, part api.AtomicPart) (*peerv1.TransactResponse, error) {
	s.reservations.release(part.Log, p)
	if err := s.cfg.Router.CheckPart(ctx, p, part); err != nil {
		return nil, err
	}
	if part.IfTail != 0 && !s.reservations.reserve(part.Log, part.IfTail, p) {
		return &peerv1.TransactResponse{}, nil
	}
	return &peerv1.TransactResponse{Appended: rpc.AtomicAcksTo([]api.Ack{{}})}, nil
}
