package node_test

import (
	"encoding/json"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestConsoleOverview: the overview covers all nodes, and comes promptly while they fail.
func TestConsoleOverview(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithSecurity())
		root, err := os.ReadFile(c.Credential("root.token"))
		require.NoError(t, err)
		leader := c.Leader()
		here, other := (leader+1)%3, (leader+2)%3
		handler := node.APIHandler(c.Node(here).Node())
		var o struct {
			Health   string
			Problems []struct{ Text string }
			History  []struct{ Time, EntriesPerSecond float64 }
			Nodes    []struct {
				State string
				Node  struct{ Role string }
				Now   struct{ EntriesPerSecond float64 }
			}
		}
		look := func() {
			time.Sleep(2 * time.Second)
			w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/ui/api/console/Overview", strings.NewReader(`{"historyFrom":0}`))
			r.Header.Set("Content-Type", "application/json")
			r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(root)))
			begin := time.Now()
			handler.ServeHTTP(w, r)
			require.Less(t, time.Since(begin), 2500*time.Millisecond)
			require.Equal(t, 200, w.Code, w.Body.String())
			require.NoError(t, json.Unmarshal(w.Body.Bytes(), &o))
		}
		requireWrites(t, c, other, "before")
		time.Sleep(time.Minute)
		look()
		require.GreaterOrEqual(t, len(o.History), 11, "the charts have what came before the first page")
		appended := 0.0
		for i, p := range o.History {
			require.Equal(t, o.History[0].Time+5*float64(i), p.Time)
			appended += p.EntriesPerSecond
		}
		require.Positive(t, appended)

		requireWrites(t, c, other, "a")
		look()
		require.Equal(t, "ok", o.Health, o.Problems)
		require.Equal(t, "leader", o.Nodes[leader].Node.Role)
		require.Positive(t, o.Nodes[c.Writer("a")].Now.EntriesPerSecond)

		c.Pause(other) // it accepts connections, and says nothing
		look()
		require.Equal(t, "warning", o.Health, o.Problems)
		require.Equal(t, "unreachable", o.Nodes[other].State)
		require.Equal(t, "serving", o.Nodes[leader].State)

		c.Kill(leader)
		look()
		require.Equal(t, "critical", o.Health, o.Problems)
		require.Contains(t, o.Problems[0].Text, "leader")
		require.Equal(t, "unreachable", o.Nodes[leader].State)
		c.Resume(other)
	})
}

func TestConsoleMarksWhatItCannotConfirm(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		handler := node.APIHandler(c.Node(0).Node())
		call := func(name, request string, answer any) {
			w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "http://localhost/ui/api/"+name, strings.NewReader(request))
			r.Header.Set("Content-Type", "application/json")
			begin := time.Now()
			handler.ServeHTTP(w, r)
			require.Less(t, time.Since(begin), 4*time.Second, "%s: the page would take the node for hung", name)
			require.Equal(t, 200, w.Code, w.Body.String())
			require.NoError(t, json.Unmarshal(w.Body.Bytes(), answer))
		}
		type log struct {
			ID              string
			TailUnconfirmed bool
		}
		requireMarks := func(stale bool) {
			var self struct{ Leaderless bool }
			call("console/WhoAmI", "{}", &self)
			require.Equal(t, stale, self.Leaderless)

			var a log
			call("console/GetLog", `{"name":"a"}`, &a)
			require.Equal(t, stale, a.TailUnconfirmed)

			var readable struct{ TailLsn string }
			call("wpd.log.v1.LogService/GetTail", `{"logId":`+a.ID+`,"level":{"allowStale":true,"stable":true}}`, &readable)
			require.Equal(t, "2", readable.TailLsn)

			var list struct{ Logs []struct{ Log log } }
			call("console/SearchLogs", "{}", &list)
			require.Len(t, list.Logs, 3)
			for _, row := range list.Logs {
				require.Equal(t, stale, row.Log.TailUnconfirmed, row)
			}

			var page struct {
				Records     []struct{}
				Unconfirmed bool
			}
			call("wpd.log.v1.TopicService/GetTopic", `{"name":"a"}`, new(struct{}))
			call("console/TopicRecords", `{"topic":"a","id":"`+a.ID+`"}`, &page)
			require.NotEmpty(t, page.Records)
			require.Equal(t, stale, page.Unconfirmed)
		}
		requireWrites(t, c, 1, "a")
		call("console/Confirm", `{"method":"wpd.log.v1.TopicService/CreateTopic","request":{"name":"t","partitions":2},
			"shown":{"facts":["the cluster's defaults for topics are: none"]}}`, new(struct{}))
		journal, err := c.Node(1).Client().Create(t.Context(), "j", wpd.LogConfig{Durability: wpd.DurabilityJournal})
		require.NoError(t, err)
		writer := openWriter(t, journal)
		put(t, writer, "x")
		require.NoError(t, writer.Close())
		requireMarks(false)

		c.Pause(1, 2)
		time.Sleep(20 * time.Second)
		requireMarks(true)
		c.Resume(1, 2)
	})
}
