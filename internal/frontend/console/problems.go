package console

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// The severities, which sort by name.
const (
	critical = "critical"
	warning  = "warning"
)

const (
	// lagGrace is how much longer than the upload interval an upload may take.
	lagGrace = 10 * time.Second
	// scrubProblemsMax is how many of a node's scrub problems are spelled out.
	scrubProblemsMax = 5
)

// problem is something that an operator should look at.
type problem struct {
	Severity string `json:"severity"`
	Node     string `json:"node"` // empty: the cluster
	Text     string `json:"text"`

	// scrub is what a scrub found. As in GetStatus, only a caller that may see its log gets it.
	scrub *adminv1.ScrubProblem
}

func sortProblems(all []problem) {
	slices.SortStableFunc(all, func(a, b problem) int { return cmp.Compare(a.Severity, b.Severity) })
}

func visibleProblems(all []problem, who caller) []problem {
	return slices.DeleteFunc(append([]problem{}, all...), func(p problem) bool {
		return p.scrub != nil && !who.IsAdmin() && !who.Sees(p.scrub.GetLog())
	})
}

func clusterProblems(s Survey) (all []problem) {
	add := func(severity, format string, args ...any) {
		all = append(all, problem{Severity: severity, Text: fmt.Sprintf(format, args...)})
	}
	switch leader := s.Cluster.GetLeaderNodeId(); {
	case leader == "":
		add(critical, "The cluster has no leader, or this node cannot reach a majority. Logs cannot be created or moved, and appends stop when the leases end.")
	case s.LeaderErr != nil:
		add(critical, "The leader, %s, does not answer. If a majority is left, it elects another within seconds.", leader)
	}
	if zone := s.Cluster.GetMajorityZone(); zone != "" && s.Cluster.GetZones() > 1 {
		add(warning, "Zone %s holds a majority of the voters, so its loss stops the cluster. Run nodes in three zones.", zone)
	}
	var paused uint64
	for _, m := range s.Members {
		paused = max(paused, m.Status.GetRetentionPausedLogs())
	}
	if paused > 0 {
		add(warning, "A recovery or a restore has paused retention and cleaning for %d of the logs. Check their limits, then run wpd gc resume --retention NAME, or without a name for all.", paused)
	}
	// Every node lists the chains that are being sealed, but only a chain's sealer knows its problem.
	for _, m := range s.Members {
		for _, c := range m.Status.GetJournals().GetSealing() {
			if c.GetProblem() != "" {
				add(critical, "Chain %d cannot be sealed, so its logs wait: %s.", c.GetChainEpoch(), c.GetProblem())
			}
		}
	}
	return all
}

// nodeProblems describes one node. waiting is that of its sample.
func nodeProblems(m Member, waiting, uploadInterval time.Duration) (all []problem) {
	name := m.Node.GetNodeId()
	add := func(severity, format string, args ...any) {
		all = append(all, problem{Severity: severity, Node: name, Text: "Node " + name + " " + fmt.Sprintf(format, args...)})
	}
	if sick := m.Node.GetSick(); sick != nil {
		since := time.UnixMicro(sick.GetSinceMicros()).UTC().Format(time.DateTime)
		add(warning, "has been sick since %s UTC: %s. It gets no logs until it is well again.", since, sick.GetSymptom())
	}
	if m.Node.GetWrongAddress() {
		add(warning, "is not reached at %s: another node answers the leader there. Check its advertised address, and DNS.", m.Node.GetGrpcAddr())
	}
	if m.Err != nil {
		add(warning, "does not answer at %s. If a majority is left, other nodes take over its logs.", m.Node.GetGrpcAddr())
		return all
	}
	s, j := m.Status, m.Status.GetJournals()
	if s.GetFailure() != "" {
		add(critical, "has stopped writing: %s.", s.GetFailure())
	}
	if s.GetRefusal() != "" {
		add(warning, "takes no appends for now: %s.", s.GetRefusal())
	}
	if text := logbudget.Warning(s.GetLogsUsedRatio()); text != "" {
		add(warning, "reports that %s.", text)
	}
	if s.GetMemoryShortage() != "" {
		add(warning, "takes no new producers or groups, because its memory is full: %s.", s.GetMemoryShortage())
	}
	if o := s.GetOutage(); o != nil {
		lasted := time.Duration(s.GetNowMicros()-o.GetSinceMicros()) * time.Microsecond
		add(critical, "has had failing requests to the bucket for %v: %s.", lasted.Round(time.Second), o.GetCause())
	}
	oldest := time.Duration(j.GetOldestMicros()) * time.Microsecond
	if late := uploadInterval + lagGrace; oldest > late {
		add(warning, "lags with its uploads: entries have been only in journals for %v. Check the bucket.", oldest.Round(time.Second))
	} else if waiting > late {
		add(critical, "has stored nothing in the bucket for %v, and appends are waiting. Check the bucket.", waiting.Round(time.Second))
	}
	if j.GetFallbackLogs() > 0 {
		add(warning, "acknowledges %d of its journal logs from the bucket instead, which is slower: %s.", j.GetFallbackLogs(), j.GetFallbackReason())
	}
	for _, member := range j.GetFailing() {
		add(warning, "has a journal member that takes no records: %s.", member)
	}
	for _, chain := range j.GetSlow() {
		add(warning, "has journals that are slower than the bucket: %s.", chain)
	}
	for _, b := range j.GetBuckets() {
		if b.GetProblem() != "" {
			add(warning, "cannot use the journal bucket %s: %s.", b.GetUrl(), b.GetProblem())
		}
	}
	for _, c := range j.GetUnsealable() {
		add(warning, "could not seal chain %d if node %s failed. Set journal_buckets alike at all nodes.", c.GetChainEpoch(), c.GetNodeId())
	}
	for _, l := range s.GetListeners() {
		if l.GetProblem() != "" {
			add(warning, "has a problem at its %s listener: %s.", l.GetName(), l.GetProblem())
		}
	}
	if m.GC.LastError != "" { // the text may name any log
		add(warning, "failed in its last garbage collection. wpd gc status tells an admin why.")
	}
	scrub := s.GetScrub()
	if scrub.GetSkipped() > 0 {
		add(warning, "could not read %d of the objects in its scrub.", scrub.GetSkipped())
	}
	if total := scrub.GetProblemsTotal(); total > 0 {
		severity := warning
		if slices.ContainsFunc(scrub.GetProblems(), func(p *adminv1.ScrubProblem) bool { return p.GetKind() != "foreign" }) {
			severity = critical
		}
		add(severity, "found damaged, missing or foreign objects in its scrub (problems: %d). Run wpd verify.", total)
		for _, p := range scrub.GetProblems()[:min(len(scrub.GetProblems()), scrubProblemsMax)] {
			lost := ""
			if p.GetFrom() != 0 {
				lost = fmt.Sprintf(" It held the entries %d to %d of log %s.", p.GetFrom(), p.GetTo()-1, p.GetLog())
			}
			add(severity, "reports the object %s (%s): %s.%s", p.GetObject(), p.GetKind(), p.GetDetail(), lost)
			all[len(all)-1].scrub = p
		}
	}
	return all
}
