package e2e

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

// eventSource returns the headers of an EventSource's request, and further ones.
func eventSource(headers ...string) []string {
	return append([]string{"Accept", "text/event-stream"}, headers...)
}

// refusedByEvent checks that an EventSource gets only an error event, and that its reconnection gets the status, which closes it.
func (a *linesAPI) refusedByEvent(status int, says, path string, headers ...string) {
	a.t.Helper()
	events := eventsOf(a.t, a.open(200, "GET", path, "", eventSource(headers...)...))
	failure, _ := events.next()
	require.Equal(a.t, "error", failure.name, path)
	require.Equal(a.t, status, failure.Status, path)
	require.Contains(a.t, failure.Error, says)
	rest, err := io.ReadAll(events)
	require.NoError(a.t, err)
	require.Empty(a.t, rest)
	a.want(status, "GET", path, "", append(eventSource(headers...), "Last-Event-ID", failure.id)...)
}

func TestPageLearnsWhyItsLinkIsRefused(t *testing.T) {
	a := newLinkAPI(t, node.Config{})
	link := a.link("chat/a", 0) + "&live=sse"
	prefix := a.prefixLink("chat/", 0) + "&live=sse"
	a.refusedByEvent(404, "not found", link)
	log := a.create("chat/a", wpd.LogConfig{})
	_, first := eventsOf(t, a.open(200, "GET", link, "")).until("position")
	a.asRoot(200, "POST", "entries/chat/a", numbered(1, 3))
	require.NoError(t, log.Trim(t.Context(), 3))
	a.refusedByEvent(410, "trimmed", link+"&from="+first.id)
	require.NoError(t, a.Client().Delete(t.Context(), "chat/a"))
	a.create("chat/a", wpd.LogConfig{})

	a.refusedByEvent(410, "another stream", link+"&from="+first.id)
	a.refusedByEvent(403, "lacks the permission", a.link("a", 0)+"&live=sse")
	a.refusedByEvent(400, "position", prefix+"&from=nonsense")
	_, failure := eventsOf(t, a.open(200, "GET", link, "", eventSource("Last-Event-ID", first.id)...)).until("error")
	require.Equal(t, 410, failure.Status, "at a reconnection")

	require.NoError(t, a.Client().RevokeToken(t.Context(), "app"))
	a.refusedByEvent(401, "was revoked", link)
	a.refusedByEvent(401, "was revoked", prefix)
	a.want(401, "GET", link, "")
	a.want(401, "GET", atRoute("stream", link)+"&offset=-1", "", eventSource()...)
}

func TestOnlyPagesGetEventsForStatuses(t *testing.T) {
	a := newLinesAPI(t, node.Config{HTTPAPI: node.HTTPAPIConfig{CORSOrigins: otherPage}})
	for _, path := range []string{"entries/a?live=sse&from=nonsense", "entries?prefix=a&live=sse&from=nonsense"} {
		a.refusedByEvent(400, "nonsense", path, "Origin", otherPage)
		a.refusedByEvent(400, "nonsense", path, "Referer", "http://localhost/")
		a.refusedByEvent(400, "nonsense", path, "Sec-Fetch-Dest", "empty")
		a.want(400, "GET", path, "", eventSource()...)
		a.want(400, "GET", path, "", "Origin", otherPage)
		a.want(403, "GET", path, "", eventSource("Origin", linkBase)...)
	}
	a.want(404, "GET", "stream/none?offset=-1&live=sse", "", eventSource("Origin", otherPage)...)
}

func TestCaughtUpEventWaitsForOpenTransactions(t *testing.T) {
	for name, c := range map[string]struct {
		end  kgo.TransactionEndTry
		want []string
	}{
		"commit": {kgo.TryCommit, []string{" 2 open", " 3 3"}},
		"abort":  {kgo.TryAbort, []string{" 3 3"}},
	} {
		t.Run(name, func(t *testing.T) {
			a := newLinesAPI(t, node.Config{Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"}})
			a.want(200, "POST", "entries/a", numbered(1, 1))
			producer, err := kgo.NewClient(kgo.SeedBrokers(a.KafkaAddr().String()), kgo.TransactionalID("x"))
			require.NoError(t, err)
			defer producer.Close()
			require.NoError(t, producer.BeginTransaction())
			require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "a", Value: []byte("open")}).FirstErr())
			a.want(200, "POST", "entries/a", numbered(3, 3))

			got, _ := eventsOf(t, a.open(200, "GET", "entries/a?live=sse&strict=false", "")).until("caught_up")
			require.Equal(t, []string{" 1 1"}, got)
			log := eventsOf(t, a.open(200, "GET", "entries/a?from=-3&live=sse", ""))
			log.until("")
			require.NoError(t, producer.EndTransaction(t.Context(), c.end))
			got, _ = log.until("caught_up")
			require.Equal(t, c.want, got)
		})
	}
}
