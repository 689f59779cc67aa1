package console

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

func TestMethodsExist(t *testing.T) {
	for name, kind := range methods {
		d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(name, "/", ".")))
		require.NoError(t, err, name)
		require.Equal(t, kind == streaming, d.(protoreflect.MethodDescriptor).IsStreamingServer(), name)
	}
	for name := range New(Config{}).(*console).own {
		require.True(t, auth.HasRule(name), name)
	}
}

func member(name string, s *adminv1.GetStatusResponse) Member {
	return Member{Node: &adminv1.Node{NodeId: name, Identity: name}, Status: s, GC: api.GCNode{Requests: api.RequestRates{Create: 1000}}}
}

func surveyOf(members ...Member) Survey {
	return Survey{Cluster: &adminv1.GetClusterResponse{LeaderNodeId: "n1"}, Bucket: "s3://b", Members: members}
}

func TestRatesAndCost(t *testing.T) {
	var m monitor
	record := func(second int64, n2Started int64) {
		status := func(started int64) *adminv1.GetStatusResponse {
			up := uint64(second - started)
			return &adminv1.GetStatusResponse{StartedMicros: started * 1e6, Stats: &adminv1.Stats{
				NowMicros: second * 1e6, AppendedEntries: 10 * up, AppendedBytes: 100 * up, AckP50Micros: 3000, Requests: &adminv1.RequestCounts{Create: up, Read: 2 * up},
			}}
		}
		m.record(surveyOf(member("n1", status(0)), member("n2", status(n2Started))), time.Unix(second, 0), 0)
	}
	record(100, 0)
	require.Zero(t, m.last.Nodes[0].Now.Entries, "one survey tells no rates")
	record(102, 0)
	require.Equal(t, point{Time: 102, Entries: 10, Bytes: 100, AckP50: new(3.0), Requests: 3, Creates: 1}, m.last.Nodes[1].Now)
	require.Equal(t, "ok", m.last.Health)
	require.InDelta(t, 2*0.005*720, m.last.Cost.Dollars, 1e-9)
	require.False(t, m.last.Cost.Assumed)

	record(104, 103)
	require.Zero(t, m.last.Nodes[1].Now.Entries, "a node that has restarted counts from its next survey")
}

func TestExpensiveRequests(t *testing.T) {
	busy := member("n2", &adminv1.GetStatusResponse{})
	busy.GC.Requests.Create = 100_000
	s := surveyOf(member("n1", nil), busy)
	_, problems := costOf(s)
	require.Len(t, problems, 1)
	require.Contains(t, problems[0].Text, "Node n2's requests to the bucket cost $360 a month at this rate: set request_budget")

	busy.Status.RequestBudgetDollars = 400
	_, problems = costOf(s)
	require.Empty(t, problems)

	busy.Status.RequestBudgetDollars, s.Bucket = 0, "file:///b"
	_, problems = costOf(s)
	require.Empty(t, problems, "a directory costs nothing")
}

func TestJournalBucketsCountInCost(t *testing.T) {
	m := member("n1", &adminv1.GetStatusResponse{Journals: &adminv1.Journals{Buckets: []*adminv1.JournalBucket{
		{Url: "s3://a--use1-az4--x-s3", DollarsPerMonth: 300},
		{Url: "file:///b", DollarsPerMonth: 300, Problem: "it was emptied"},
	}}})
	m.GC.Requests.Create = 0
	cost, problems := costOf(surveyOf(m))
	require.InDelta(t, 300, cost.Dollars, 1e-9, "a directory costs nothing")
	require.Len(t, problems, 1)
	require.Contains(t, problems[0].Text, "and the journal buckets cost $300")
	require.Equal(t, []problem{{Severity: warning, Node: "n1", Text: "Node n1 cannot use the journal bucket file:///b: it was emptied."}}, nodeProblems(m, 0, time.Second))
}

func TestCharts(t *testing.T) {
	// active is a node that has appended 10 entries a second in the intervals that end at from to to.
	active := func(name string, from, to int64, ack uint64) Member {
		s := &adminv1.GetStatusResponse{}
		for end := from; end <= to; end += 5 {
			s.History = append(s.History, &adminv1.Activity{EndMicros: end * 1e6, AppendedEntries: 50, AckP50Micros: ack})
		}
		return member(name, s)
	}
	var h history
	rates := func(members ...Member) (all []float64) {
		for _, p := range h.update(members) {
			all = append(all, p.Entries)
		}
		return all
	}
	require.Equal(t, []point{{Time: 5, Entries: 10, AckP50: new(1.0)}, {Time: 10, Entries: 20, AckP50: new(3.0)}},
		h.update([]Member{active("n1", 5, 15, 1000), active("n2", 10, 10, 3000)}), "n2 has not finished the last interval")
	require.Equal(t, []float64{10, 20, 10, 10}, rates(active("n1", 5, 20, 0), member("n2", nil)), "a dead node's past stays")
	require.Equal(t, []float64{10, 20, 10, 10, 20}, rates(active("n1", 5, 25, 0), active("n2", 25, 25, 0)), "and that of one that has restarted")
	require.Len(t, rates(active("n1", 5, 100, 0), active("n2", 25, 25, 0)), 20-stepsLateMax, "a slow clock does not stop the charts")
	require.Len(t, rates(active("n1", 405, 4000, 0)), 720)
	require.Len(t, h.nodes, 1)
}

func TestProblems(t *testing.T) {
	type status = adminv1.GetStatusResponse
	dead := member("n2", nil)
	dead.Err = errors.New("refused")
	noLeader := surveyOf()
	noLeader.Cluster.LeaderNodeId = ""
	silentLeader := surveyOf()
	silentLeader.LeaderErr = errors.New("rpc error: code = Unavailable")
	oneZone := surveyOf()
	oneZone.Cluster.MajorityZone, oneZone.Cluster.Zones = "a", 2
	sick := member("n2", &status{})
	sick.Node.Sick = &adminv1.SickNode{Symptom: "its disk hangs", SinceMicros: 60e6}
	require.Equal(t, "sick", stateOf(sick))
	misplaced := member("n2", &status{})
	misplaced.Node.WrongAddress = true
	one := func(s *status) Survey { return surveyOf(member("n1", s)) }
	for says, c := range map[string]struct {
		health string
		survey Survey
	}{
		"Node n2 does not answer": {warning, surveyOf(dead)},
		"00:01:00 UTC: its disk":  {warning, surveyOf(sick)},
		"another node answers":    {warning, surveyOf(misplaced)},
		"n1, does not answer. If": {critical, silentLeader},
		"Zone a holds a majority": {warning, oneZone},
		"has paused retention":    {warning, one(&status{RetentionPausedLogs: 2})},
		"has no leader":           {critical, noLeader},
		"for now: the disk is":    {warning, one(&status{Refusal: "the disk is nearly full"})},
		"stopped writing: why":    {critical, one(&status{Failure: "why", Refusal: "less severe"})},
		"only in journals for 1m": {warning, one(&status{Journals: &adminv1.Journals{OldestMicros: 60e6}})},
		"logs wait: why.":         {critical, one(&status{Journals: &adminv1.Journals{Sealing: []*adminv1.SealingChain{{ChainEpoch: 7, Problem: "why"}}}})},
		"appends are waiting":     {critical, one(&status{Stats: &adminv1.Stats{InFlightBytes: 1}})},
	} {
		var m monitor
		for i := range 3 {
			m.record(c.survey, time.Unix(int64(10*i), 0), time.Second)
		}
		require.Equal(t, c.health, m.last.Health, says)
		require.Contains(t, m.last.Problems[0].Text, says)
		require.NotContains(t, m.last.Problems[0].Text, "%!")
		require.NotContains(t, m.last.Problems[0].Text, "rpc error")
	}
}

// oneToken is metadata with a token that has the permission metrics, and may read log "mine".
type oneToken struct{ auth.Metadata }

func (oneToken) Tokens() ([]auth.Token, bool) {
	return []auth.Token{{Token: api.Token{Name: "t", Allow: []string{"metrics", "read:mine"}}, Hash: secret.Hash("wpd_t")}}, true
}

func (oneToken) Confirm(context.Context) error { return nil }

func TestOutageIsAProblem(t *testing.T) {
	all := nodeProblems(member("n1", &adminv1.GetStatusResponse{NowMicros: 100e6, Outage: &adminv1.Outage{SinceMicros: 5e6, Cause: "connection refused"}}), 0, 0)
	require.Equal(t, []problem{{Severity: critical, Node: "n1", Text: "Node n1 has had failing requests to the bucket for 1m35s: connection refused."}}, all)
}

func TestScrubProblemsNameOnlyVisibleLogs(t *testing.T) {
	a, err := auth.New(auth.Config{Logger: slog.Default()})
	require.NoError(t, err)
	defer func() { require.NoError(t, a.Close()) }()
	a.Attach(oneToken{})
	call, err := a.Begin(t.Context(), "console/Overview", auth.Credentials{Authorization: "Bearer wpd_t"})
	require.NoError(t, err)

	all := nodeProblems(member("n1", &adminv1.GetStatusResponse{Scrub: &adminv1.Scrub{ProblemsTotal: 2, Problems: []*adminv1.ScrubProblem{
		{Kind: "missing", Log: "hidden", From: 1, To: 3}, {Kind: "missing", Log: "mine", From: 1, To: 3},
	}}}), 0, 0)
	seen := visibleProblems(all, caller{Call: call})
	require.Len(t, seen, 2)
	require.Contains(t, seen[1].Text, "entries 1 to 2 of log mine")
	require.Contains(t, visibleProblems(all, caller{})[1].Text, "hidden")
}
