package node_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// Ten streams a second begin, get two appends, and expire.
func TestNewStreamsStayNearTheRequestBudget(t *testing.T) {
	const streams = 300
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		b.config.RequestBudget = 50
		b.config.Jobs = jobs.Held()
		in := b.start()
		defer in.kill()
		api := node.APIHandler(in.Node)
		call := func(method string, stream int, body string) {
			r := httptest.NewRequest(method, fmt.Sprint("http://localhost/v1/stream/chat-", stream), strings.NewReader(body))
			r.Header.Set("Content-Type", "application/json")
			if method == http.MethodPut {
				r.Header.Set("Stream-TTL", "10")
			}
			w := httptest.NewRecorder()
			api.ServeHTTP(w, r)
			assert.Less(t, w.Code, 300, w.Body)
		}

		before, began := in.store.Requests(), time.Now()
		var chats sync.WaitGroup
		for i := range streams {
			chats.Go(func() {
				call(http.MethodPut, i, "")
				call(http.MethodPost, i, `"hello"`)
				call(http.MethodPost, i, `"bye"`)
			})
			time.Sleep(100 * time.Millisecond)
		}
		chats.Wait()
		after := in.store.Requests()
		prices, _ := requestbudget.PricesOrS3("s3://bucket")
		dollars := prices.Requests(float64(after.Create-before.Create), float64(after.Read-before.Read), 0, 0)
		require.Less(t, dollars/time.Since(began).Hours()*requestbudget.HoursPerMonth, 75.0)

		time.Sleep(time.Minute)
		before = in.store.Requests()
		require.NoError(t, b.config.Jobs.Step(t.Context(), jobs.Expiry))
		require.Less(t, in.store.Requests().Create-before.Create, uint64(streams/10), "deletions share records")
		for info, err := range in.Client().Logs(t.Context(), "") {
			require.NoError(t, err)
			require.Fail(t, "a stream has not expired", info.Name)
		}
	})
}
