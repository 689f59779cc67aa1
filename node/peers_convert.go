package node

import (
	"fmt"
	"math"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
)

// The conversions between what package cluster says to other members and messages:
// xTo makes the message, xFrom reads it.

func renewalTo(r cluster.Renewal) *peerv1.RenewRequest {
	q := &peerv1.RenewRequest{
		Identity: r.Identity, Boot: r.Boot, Incarnation: r.Incarnation, Applied: r.Applied, ClockMicros: r.Clock.UnixMicro(),
		Logs: r.Report.Logs, BytesPerSec: r.Report.BytesPerSec, SteadyBytesPerSec: r.Report.SteadyBytesPerSec,
		Draining: r.Report.Draining, ClockSkewMicros: r.Report.ClockSkew.Microseconds(),
		Unready: r.Report.Unready, Suspicion: uint32(r.Report.Suspicion), BucketFails: r.Report.BucketFails,
		LogMemory: logLimitTo(r.Report.LogLimit),
	}
	for _, c := range r.Report.Chains {
		q.Chains = append(q.Chains, &peerv1.ChainReport{Epoch: uint64(c.Epoch), Durable: c.Durable})
	}
	for _, l := range r.Report.Busiest {
		q.Busiest = append(q.Busiest, &peerv1.LogRate{LogId: uint64(l.Log), BytesPerSec: l.BytesPerSec})
	}
	return q
}

func renewalFrom(q *peerv1.RenewRequest) cluster.Renewal {
	r := cluster.Renewal{
		Identity: q.GetIdentity(), Boot: q.GetBoot(), Incarnation: q.GetIncarnation(), Applied: q.GetApplied(),
		Clock: time.UnixMicro(q.GetClockMicros()),
		Report: cluster.Report{
			Logs: q.GetLogs(), BytesPerSec: q.GetBytesPerSec(), Draining: q.GetDraining(),
			ClockSkew: micros(q.GetClockSkewMicros()), SteadyBytesPerSec: q.GetSteadyBytesPerSec(),
			Unready: q.GetUnready(), Suspicion: health.Cause(q.GetSuspicion()), BucketFails: q.GetBucketFails(),
			LogLimit: logLimitFrom(q.GetLogMemory()),
		},
	}
	for _, c := range q.GetChains() {
		r.Report.Chains = append(r.Report.Chains, cluster.ChainReport{Epoch: fragment.Epoch(c.GetEpoch()), Durable: c.GetDurable()})
	}
	for _, l := range q.GetBusiest() {
		r.Report.Busiest = append(r.Report.Busiest, cluster.LogRate{Log: fragment.LogID(l.GetLogId()), BytesPerSec: l.GetBytesPerSec()})
	}
	return r
}

func renewedTo(r cluster.Renewed) *peerv1.RenewResponse {
	a := &peerv1.RenewResponse{ClockMicros: r.Clock.UnixMicro(), LeaseMicros: r.Lease.Microseconds(), Applied: r.Applied, CutOff: r.CutOff}
	for _, e := range r.Epochs {
		a.Epochs = append(a.Epochs, uint64(e))
	}
	for _, n := range r.Nodes {
		a.Nodes = append(a.Nodes, &peerv1.NodeAge{
			Identity: n.Identity, AgeMicros: uint64(max(n.Age, 0).Microseconds()), Takes: n.Takes, LogMemory: logLimitTo(n.LogLimit),
		})
	}
	for _, x := range r.Sick {
		a.Sick = append(a.Sick, &peerv1.SickNode{
			Identity: x.Identity, Boot: x.Boot, Cause: uint32(x.Cause), SinceMicros: x.Since.UnixMicro(), Relapses: x.Relapses,
			Probation: x.Probation,
		})
	}
	return a
}

func renewedFrom(a *peerv1.RenewResponse) cluster.Renewed {
	r := cluster.Renewed{Clock: time.UnixMicro(a.GetClockMicros()), Lease: micros(a.GetLeaseMicros()), Applied: a.GetApplied(), CutOff: a.GetCutOff()}
	for _, e := range a.GetEpochs() {
		r.Epochs = append(r.Epochs, fragment.Epoch(e))
	}
	for _, n := range a.GetNodes() {
		age := int64(min(n.GetAgeMicros(), math.MaxInt64))
		r.Nodes = append(r.Nodes, cluster.NodeAge{Identity: n.GetIdentity(), Age: micros(age), Takes: n.GetTakes(), LogLimit: logLimitFrom(n.GetLogMemory())})
	}
	for _, x := range a.GetSick() {
		verdict := health.Verdict{Cause: health.Cause(x.GetCause()), Since: time.UnixMicro(x.GetSinceMicros()), Probation: x.GetProbation()}
		r.Sick = append(r.Sick, health.Sick{Verdict: verdict, Identity: x.GetIdentity(), Boot: x.GetBoot(), Relapses: x.GetRelapses()})
	}
	return r
}

func logLimitTo(l logbudget.Limit) *peerv1.LogMemory {
	if l.Bytes == 0 {
		return nil
	}
	return &peerv1.LogMemory{Bytes: l.Bytes, MemoryLimit: l.MemoryLimit}
}

func logLimitFrom(m *peerv1.LogMemory) logbudget.Limit {
	return logbudget.Limit{Bytes: m.GetBytes(), MemoryLimit: m.GetMemoryLimit()}
}

func joinTo(r cluster.JoinRequest) *peerv1.JoinRequest {
	return &peerv1.JoinRequest{Identity: r.Identity, Name: r.Name, RaftAddr: r.Raft, Boot: r.Boot, Nonce: r.Nonce[:], FeatureLevelMax: r.FeatureLevelMax}
}

// joinFrom refuses what is no nonce.
func joinFrom(q *peerv1.JoinRequest) (cluster.JoinRequest, error) {
	r := cluster.JoinRequest{Identity: q.GetIdentity(), Name: q.GetName(), Raft: q.GetRaftAddr(), Boot: q.GetBoot()}
	r.FeatureLevelMax = q.GetFeatureLevelMax()
	if n := len(q.GetNonce()); n != len(r.Nonce) {
		return r, &cluster.RefusedError{Reason: fmt.Sprintf("a nonce of %d bytes, want %d", n, len(r.Nonce))}
	}
	r.Nonce = fragment.Nonce(q.GetNonce())
	return r, nil
}

// micros is a time that another node tells; one that no clock can have counted
// is the longest.
func micros(n int64) time.Duration {
	const most = math.MaxInt64 / int64(time.Microsecond)
	return time.Duration(min(max(n, -most), most)) * time.Microsecond
}
