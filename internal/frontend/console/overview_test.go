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

	"github.com/wpd-io/wpd/internal/auth"
	"github.com/wpd-io/wpd/internal/auth/secret"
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

func TestCharts(t *testing.T) {
	var m monitor
	record := func(second int64, n2Started int64) {
		status := func(started int64, ack uint64) *adminv1.GetStatusResponse {
			up := uint64(second - started)
			return &adminv1.GetStatusResponse{StartedMicros: started * 1e6, Stats: &adminv1.Stats{
				NowMicros: second * 1e6, AppendedEntries: 10 * up, AppendedBytes: 100 * up, AckP50Micros: ack, Requests: &adminv1.RequestCounts{Create: up, Read: 2 * up},
			}}
		}
		require.NoError(t, m.record(surveyOf(member("n1", status(0, 3000)), member("n2", status(n2Started, 1000))), time.Unix(second, 0), 0))
	}
	record(100, 0)
	require.Empty(t, m.last.History, "one survey tells no rates")
	record(102, 0)
	require.Equal(t, []point{{Time: 102, Entries: 20, Bytes: 200, AckP50: new(3.0), Requests: 6, Creates: 2}}, m.last.History)
	require.Equal(t, "ok", m.last.Health)
	require.InDelta(t, 2*0.005*720, m.last.Cost.Dollars, 1e-9)
	require.False(t, m.last.Cost.Assumed)

	record(104, 103)
	require.Equal(t, 10.0, m.last.History[1].Entries, "a node that has restarted counts from its next survey")
	record(200, 103)
	require.Len(t, m.last.History, 2, "an average over a long pause is no point")
	record(403, 103)
	require.Len(t, m.last.History, 1, "old points are dropped")
}

func TestProblems(t *testing.T) {
	type status = adminv1.GetStatusResponse
	dead := member("n2", nil)
	dead.Err = errors.New("refused")
	noLeader := surveyOf()
	noLeader.Cluster.LeaderNodeId = ""
	one := func(s *status) Survey { return surveyOf(member("n1", s)) }
	for says, c := range map[string]struct {
		health string
		survey Survey
	}{
		"Node n2 does not answer": {warning, surveyOf(dead)},
		"has no leader":           {critical, noLeader},
		"for now: the disk is":    {warning, one(&status{Refusal: "the disk is nearly full"})},
		"stopped writing: why":    {critical, one(&status{Failure: "why", Refusal: "less severe"})},
		"only in journals for 1m": {warning, one(&status{Journals: &adminv1.Journals{OldestMicros: 60e6}})},
		"logs wait: why.":         {critical, one(&status{Journals: &adminv1.Journals{Sealing: []*adminv1.SealingChain{{ChainEpoch: 7, Problem: "why"}}}})},
		"appends are waiting":     {critical, one(&status{Stats: &adminv1.Stats{InFlightBytes: 1}})},
	} {
		var m monitor
		for i := range 3 {
			require.NoError(t, m.record(c.survey, time.Unix(int64(10*i), 0), time.Second))
		}
		require.Equal(t, c.health, m.last.Health, says)
		require.Contains(t, m.last.Problems[0].Text, says)
		require.NotContains(t, m.last.Problems[0].Text, "%!")
	}
}

// oneToken is metadata with a token that has the permission metrics, and may read log "mine".
type oneToken struct{ auth.Metadata }

func (oneToken) Tokens() ([]auth.Token, bool) {
	return []auth.Token{{Token: api.Token{Name: "t", Allow: []string{"metrics", "read:mine"}}, Hash: secret.Hash("wpd_t")}}, true
}

func (oneToken) Confirm(context.Context) error { return nil }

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
