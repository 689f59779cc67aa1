package node_test

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestManyProducersAreRecovered: a stream knows the first of 1,100 producers, also after the loss of
// the data directory.
func TestManyProducersAreRecovered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := quietWorld(t, blobtest.NewMem())
		p := start(t, w)
		api := node.APIHandler(p.Node)
		do := func(method string, producer, seq int) int {
			got, r := httptest.NewRecorder(), httptest.NewRequest(method, "http://localhost/v1/stream/s", strings.NewReader("x"))
			r.Header = http.Header{"Content-Type": {"text/plain"}, "Producer-Id": {strconv.Itoa(producer)}, "Producer-Epoch": {"0"}, "Producer-Seq": {strconv.Itoa(seq)}}
			api.ServeHTTP(got, r)
			return got.Code
		}
		require.Equal(t, 201, do("PUT", 0, 0))
		require.Equal(t, 200, do("POST", 0, 0))
		codes := make(chan int)
		for i := range 1099 {
			go func() { codes <- do("POST", 1+i, 0) }()
		}
		for range 1099 {
			require.Equal(t, 200, <-codes)
		}
		p.Crash()

		w.Dir = filepath.Join(t.TempDir(), "recovered")
		recovered(t, w, nil)
		p = start(t, w)
		api = node.APIHandler(p.Node)
		require.Equal(t, 204, do("POST", 0, 0))
		require.Equal(t, 200, do("POST", 0, 1))
		stop(t, p)
	})
}

// TestStreamStateIsRecovered loses the data directory. A stream's producers, Stream-Seq and
// closing come back from the bucket, also when compaction has replaced their fragments.
func TestStreamStateIsRecovered(t *testing.T) {
	for name, compacted := range map[string]bool{"from fragments": false, "after compaction": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := quietWorld(t, blobtest.NewMem())
				p := start(t, w)
				api := node.APIHandler(p.Node)
				want := func(code int, method, path, body string, headers ...string) *httptest.ResponseRecorder {
					t.Helper()
					got, r := httptest.NewRecorder(), httptest.NewRequest(method, "http://localhost/v1/stream/"+path, strings.NewReader(body))
					r.Header.Set("Content-Type", "application/json")
					for ; len(headers) > 0; headers = headers[2:] {
						r.Header.Set(headers[0], headers[1])
					}
					api.ServeHTTP(got, r)
					require.Equal(t, code, got.Code, "%s %s: %s", method, path, got.Body)
					return got
				}
				want(201, "PUT", "open", "")
				offset := nextOffset(want(200, "POST", "open", "1", producerHeaders(2, 0, "Stream-Seq", "m")...))
				want(201, "PUT", "closed", "[1,2]", "Stream-Closed", "true")
				if compacted {
					report, err := p.Client().RunGC(t.Context())
					require.NoError(t, err)
					require.NotZero(t, report.DeletedObjects)
				}
				p.Crash()

				w.Dir = filepath.Join(t.TempDir(), "recovered")
				recovered(t, w, nil)
				p = start(t, w)
				api = node.APIHandler(p.Node)
				want(204, "POST", "open", "1", producerHeaders(2, 0, "Stream-Seq", "m")...)
				want(403, "POST", "open", "9", producerHeaders(1, 0)...)
				want(409, "POST", "open", "9", "Stream-Seq", "m")
				want(200, "POST", "open", "2", producerHeaders(2, 1)...)
				want(409, "POST", "closed", "9")
				require.Equal(t, "[1,2]", want(200, "GET", "open", "").Body.String())
				require.Equal(t, "[1,2]", want(200, "GET", "closed", "").Body.String())
				require.Equal(t, "[2]", want(200, "GET", "open?offset="+offset, "").Body.String())
				stop(t, p)
			})
		})
	}
}

func TestExpiredStreamOutlastsRecovery(t *testing.T) {
	for _, checkpoint := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			w := quietWorld(t, blobtest.NewMem())
			p := start(t, w)
			api := node.APIHandler(p.Node)
			do := func(method string) int {
				got, r := httptest.NewRecorder(), httptest.NewRequest(method, "http://localhost/v1/stream/s", strings.NewReader("x"))
				r.Header.Set("Stream-TTL", "60")
				api.ServeHTTP(got, r)
				return got.Code
			}
			require.Equal(t, 201, do("PUT"))
			if checkpoint {
				stop(t, p)
			} else {
				p.Crash()
			}
			time.Sleep(time.Hour)

			w.Dir = filepath.Join(t.TempDir(), "recovered")
			require.Equal(t, []string{"s"}, recovered(t, w, nil).Expired)
			p = startUntilEnd(t, w)
			api = node.APIHandler(p.Node)
			require.Equal(t, 200, do("HEAD"))
			_, err := p.Client().ResumeRetention(t.Context())
			require.NoError(t, err)
			require.Equal(t, 404, do("HEAD"))
		})
	}
}
