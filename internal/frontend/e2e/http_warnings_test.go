package e2e

import (
	"bufio"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/api"
)

// firstControl returns the data of an event stream's first control event.
func (a *linesAPI) firstControl(path string) string {
	body := a.open(200, "GET", path+"&live=sse", "").Body
	defer body.Close()
	for lines := bufio.NewScanner(body); lines.Scan(); {
		if strings.Contains(lines.Text(), "streamNextOffset") {
			return lines.Text()
		}
	}
	return ""
}

func TestWarningOfMissedDeletions(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	config := compacted
	config.Compaction.TombstoneAge = time.Microsecond
	log := a.create("t", config)
	a.want(200, "POST", "entries/t", `{"key":"a","data":1}`+"\n"+`{"key":"b","data":2}`)
	_, h := a.want(200, "GET", "entries/t", "")
	late := h.Get("Stream-Next-Offset")
	_, last := a.prefixPage("prefix=t")
	a.want(200, "POST", "entries/t", `{"key":"c","data":3}`+"\n"+`{"key":"a","tombstone":true}`+"\n"+`{"key":"d","data":4}`)
	a.clean(1)
	a.clean(1)
	_, h = a.want(200, "GET", "entries/t?limit=1", "")
	secondPage := h.Get("Stream-Next-Offset")
	for _, path := range []string{"entries/t?from=", "stream/t?offset="} {
		_, h := a.want(200, "GET", path+late+"&strict=false", "")
		require.Equal(t, "4", h.Get("Log-Missed-Deletions"))
		a.says(410, "GET", path+late, "", "strict=false")
		a.want(200, "GET", path+secondPage, "")
	}
	a.says(410, "GET", "entries?prefix=t&from="+last.Position, "", "strict=false")
	a.says(200, "GET", "entries?prefix=t&strict=false&from="+last.Position, "", `"missed_deletions":["t"]`)
	require.Contains(t, a.firstControl("stream/t?strict=false&offset="+late), `"missedDeletions":4`)
	require.NotContains(t, a.firstControl("stream/t?offset=-1"), "missedDeletions")

	a.want(200, "POST", "entries/t", `{"key":"b","tombstone":true}`+"\n"+`{"key":"e","data":5}`)
	a.clean(1)
	a.clean(1)
	a.want(410, "GET", "entries/t?from="+secondPage, "")

	require.NoError(t, log.Trim(t.Context(), 3))
	for path, earliest := range map[string]string{"entries/t?from=": "earliest", "stream/t?offset=": "-1"} {
		a.says(410, "GET", path+late, "", "missed deletions")
		a.want(200, "GET", path+earliest, "")
	}
}

func TestStrictReadsOfTheCleanedPart(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	config := compacted
	config.Compaction.TombstoneAge = time.Microsecond
	a.create("t", config)
	a.want(200, "POST", "entries/t", `{"key":"a","data":1}`+"\n"+`{"key":"b","data":2}`)
	since := time.Now().UTC().Format(time.RFC3339Nano)
	a.want(200, "POST", "entries/t", `{"key":"a","tombstone":true}`+"\n"+`{"key":"c","data":3}`)
	a.clean(1)
	a.says(409, "GET", "entries/t?to=2", "", "in the cleaned part")
	for _, query := range []string{"strict=false&to=2", "to=5", "from=2&to=3", "limit=1"} {
		a.want(200, "GET", "entries/t?"+query, "")
	}
	a.clean(1)
	a.want(410, "GET", "entries/t?from="+since, "")
}

func TestWarningAfterTheHeaders(t *testing.T) {
	l := &faultyLogs{a: newLinesAPI(t, node.Config{}), expired: 2}
	l.a.want(200, "POST", "entries/a", `{"data":"`+strings.Repeat("x", 300<<10)+`"}`)
	l.a.want(200, "POST", "entries/a", numbered(2, 3))
	do := l.serve(t, 64<<20)
	for query, status := range map[string]string{"strict=false": "409", "strict=false&follow": "409", "": "410", "strict": "410"} {
		_, text, err := do("GET", query, "")
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		require.Contains(t, text[len(text)-100:], `"status":`+status+`,"next_lsn":2}`)
	}
}

func TestWarningOfOpenTransaction(t *testing.T) {
	a := newLinesAPI(t, node.Config{Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"}})
	a.want(200, "POST", "entries/a", numbered(1, 2))
	a.want(200, "GET", "entries/a", "")
	producer, err := kgo.NewClient(kgo.SeedBrokers(a.KafkaAddr().String()), kgo.TransactionalID("x"), kgo.TransactionTimeout(time.Hour))
	require.NoError(t, err)
	defer producer.Close()
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "a"}).FirstErr())
	for path, want := range map[string]string{
		"entries/a?strict=false": "3", "stream/a?strict=false": "3", "entries/a?limit=3&strict=false": "3", "entries/a?limit=2": "", "entries/a?to=3": "",
	} {
		_, h := a.want(200, "GET", path, "")
		require.Equal(t, want, h.Get("Log-Open-Transaction"), path)
	}
	_, h := a.want(200, "HEAD", "stream/a", "")
	require.Equal(t, "3", h.Get("Log-Open-Transaction"))
	require.Contains(t, a.firstControl("stream/a?offset=-1"), `"openTransaction":3`)

	began := time.Now()
	_, h = a.want(200, "GET", "stream/a", "")
	require.Empty(t, h.Get("Stream-Up-To-Date"))
	require.Equal(t, "private, no-cache", h.Get("Cache-Control"))
	held := "stream/a?offset=" + h.Get(nextOffset)
	for _, query := range []string{"limit=2", "from=2&limit=1", "limit=2&where=true", "limit=2&large_values"} {
		a.says(200, "GET", "entries/a?"+query, "", `"lsn":2`)
	}
	require.Less(t, time.Since(began), api.TransactionWait, "a page of committed entries has waited")

	t.Run("a wait in vain", func(t *testing.T) {
		testenv.Slow(t)
		var requests sync.WaitGroup
		for path, want := range map[string]int{
			held: 503, "entries/a?from=3": 503, "entries/a?from=3&limit=1&where=true": 503, "entries/a": 200, "entries/a?limit=3&where=true": 200,
		} {
			requests.Go(func() {
				code, body := a.getAnswer(t, path)
				assert.Equal(t, want, code, path)
				assert.Contains(t, body, "for transaction x, which is still open", path)
				assert.Contains(t, body, "strict=false", path)
			})
		}
		requests.Wait()
	})

	a.want(200, "POST", "entries/a", numbered(77, 77))
	var requests sync.WaitGroup
	for _, path := range []string{held, "entries/a", "entries/a?limit=9&where=true", "entries/a?from=3&limit=9&large_values"} {
		requests.Go(func() {
			code, body := a.getAnswer(t, path)
			assert.Equal(t, 200, code, path)
			assert.Contains(t, body, "77", path)
		})
	}
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	requests.Wait()
}

// getAnswer returns the status of a GET, and its body as far as that has come. It may be called by any goroutine.
func (a *linesAPI) getAnswer(t *testing.T, path string) (int, string) {
	response, err := a.client.Get("http://" + a.HTTPAddr().String() + "/v1/" + path)
	if !assert.NoError(t, err) {
		return 0, ""
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body) // a read that fails after its status is broken off
	return response.StatusCode, string(body)
}
