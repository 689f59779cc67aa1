package e2e

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/httpapi"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/streams"
)

func TestUploadsThatWaitForAQuotaLeaveRoom(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.MemoryLimit = 512 << 20 }))
		p := &plain{world: w, ctx: with(w.ctx, w.root()), log: w.log("a"), cc: w.conn(0)}
		var uploads []sending[valuePart, logv1.AppendValueResponse]
		for i := range 3 {
			slow := with(w.ctx, w.token(fmt.Sprint("slow", i), wpd.TokenConfig{AppendBytesPerSec: 1000}, "append:a"))
			for range 4 {
				uploads = append(uploads, p.beginValue(slow, &valuePart{}).data(randomBytes(20_000)).message(&valuePart{Last: true}))
			}
			time.Sleep(time.Second)
		}

		began := time.Now()
		state := randomBytes(1000)
		_, err := p.beginSnapshot(p.ctx, &snapshotPart{NextLsn: 1}).data(state).finish()
		require.NoError(t, err)
		_, data, err := p.readSnapshot(0, nil)
		require.NoError(t, err)
		require.Equal(t, state, data)
		require.Less(t, time.Since(began), time.Second)

		for _, upload := range uploads[:4] {
			_, err := upload.close()
			require.NoError(t, err)
		}
		require.Greater(t, time.Since(began), time.Minute, "the quota has held them back")
	})
}

func TestProducersOfDepartedClientsComeBack(t *testing.T) {
	const places = 3
	for name, test := range map[string]struct {
		leave  func(context.Context, *plain) error // appends until the context ends
		within time.Duration                       // from the end of the outage
	}{
		"AppendEntries": {within: time.Second, leave: func(ctx context.Context, p *plain) error {
			_, err := p.entries.AppendEntries(ctx, &logv1.AppendEntriesRequest{Log: "a", Entries: texts("left")})
			return err
		}},
		"a Writer that is never closed": {within: 10 * time.Second, leave: func(ctx context.Context, p *plain) error {
			_, err := p.writer(p.Client(), "a").Append(ctx, []byte("left"))
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newWorld(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.Log.AnonymousProducersMax = places }))
				p := &plain{world: w, ctx: with(w.ctx, w.root()), log: w.log("a"), entries: logv1.NewEntryServiceClient(w.conn(0))}
				request := &logv1.AppendEntriesRequest{Log: "a", Entries: texts("stays")}
				_, err := p.entries.AppendEntries(p.ctx, request)
				require.NoError(t, err)

				outage := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
				for range places {
					ctx, cancel := context.WithTimeout(p.ctx, 100*time.Millisecond)
					require.Error(t, test.leave(ctx, p))
					cancel()
				}
				require.Positive(t, outage.Hits())
				outage.Release()
				outage.Remove()

				time.Sleep(test.within)
				appended, err := p.entries.AppendEntries(p.ctx, request)
				require.NoError(t, err)
				require.EqualValues(t, 2+places, appended.GetFromLsn(), "each client that left had a producer")
			})
		})
	}
}

// stuckLogs has the log "bulk", whose appends wait until they are cancelled. It stores those of other logs at once.
type stuckLogs struct{ httpapi.Logs }

const stuckLog fragment.LogID = 1

func (stuckLogs) Find(_ context.Context, name string, _ bool) (streams.Log, error) {
	if name == "bulk" {
		return streams.Log{ID: stuckLog}, nil
	}
	return streams.Log{ID: stuckLog + 1}, nil
}

func (stuckLogs) Do(ctx context.Context, r streams.Request) (streams.Result, error) {
	if r.Log == stuckLog {
		<-ctx.Done()
	}
	return streams.Result{Tail: 2}, ctx.Err()
}

func TestHTTPBacklogLeavesRoomForOtherLogs(t *testing.T) {
	const requests = 64
	for name, bodyBytes := range map[string]int{"memory": 100 << 10, "requests": 1} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := httpapi.New(t.Context(), auth.NewMux(nil), httpapi.Config{
					Logs: stuckLogs{}, Ready: func(context.Context) error { return nil }, Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
					Requests: requests, BodyBytes: 2 << 20, ResponseBytes: 2 << 20, FetchBytes: 2 << 20,
					SpareConnections: requests,
				})
				post := func(ctx context.Context, log string) int {
					w := httptest.NewRecorder()
					s.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/v1/stream/"+log, strings.NewReader(strings.Repeat("x", bodyBytes))))
					return w.Code
				}
				for range 2 { // the second round needs all that the first has held
					waiting, leave := context.WithCancel(t.Context())
					var backlog sync.WaitGroup
					for range requests {
						backlog.Go(func() {
							if code := post(waiting, "bulk"); waiting.Err() == nil {
								t.Errorf("a request of the backlog has ended with %d", code)
							}
						})
						time.Sleep(100 * time.Millisecond)
					}
					began := time.Now()
					require.Equal(t, http.StatusServiceUnavailable, post(t.Context(), "bulk"))
					require.Equal(t, http.StatusNoContent, post(t.Context(), "quiet"))
					require.Zero(t, time.Since(began))
					leave()
					backlog.Wait()
				}
			})
		})
	}
}
