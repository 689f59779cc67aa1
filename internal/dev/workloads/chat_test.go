package workloads

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/internal/frontend/httpapi"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/router"
)

const (
	chatsPerSecond = 10
	chatMessages   = 3
	chatPause      = time.Second // before each message
	chatTTLSeconds = "60"
)

// chat has an HTTP stream for each conversation. One client posts to it, another follows it, and then it expires.
type chat struct {
	*world
	streams int
}

func runChatWithoutBudget(t *testing.T, o options) figures { return runChat(t, o, 0) }
func runChatWithBudget(t *testing.T, o options) figures    { return runChat(t, o, 50) }

func runChat(t *testing.T, o options, requestBudget int) figures {
	c := &chat{world: newWorld(t, o, needs{requestBudget: requestBudget})}
	var events []event
	for eighth := range time.Duration(8) {
		events = append(events, event{at: o.age * (eighth + 1) / 8, do: func() { c.notef("%d streams exist", c.streamsLeft()) }})
	}
	c.live(life{load: c.serve, restart: c.restart, restarts: o.hourlyRestarts(), events: events})
	c.waitFigures("create")
	c.waitFigures("post")
	c.waitFigures("delivery")
	c.trickleFigures()

	c.figure("streams created", float64(c.streams))
	c.figure("streams left", float64(c.streamsLeft()))
	return c.figures
}

// streamsLeft shows whether the expiry keeps up. It makes no request to the store, as a listing would.
func (c *chat) streamsLeft() uint64 {
	status, err := c.cluster.Node(0).Node().Status(c.ctx)
	require.NoError(c.t, err)
	return status.GetLogs()
}

// frontEnd returns the HTTP API of a node. A node's own listener needs a real socket, which would stop a bubble's clock.
// So this one is put on the node's router, as the node does it, but checks no tokens.
func (w *world) frontEnd(ctx context.Context, i int) (*httpapi.Server, error) {
	service := w.cluster.Node(i).Node().Client().Service()
	routed, ok := service.(interface{ Streams() *router.Streams })
	if !ok {
		return nil, fmt.Errorf("the service of a node's client is a %T, which has no streams", service)
	}
	const budgetBytes = 64 << 20
	return httpapi.New(ctx, auth.NewMux(nil), httpapi.Config{
		Logs: routed.Streams(), Ready: func(context.Context) error { return nil }, Logger: slog.New(slog.DiscardHandler),
		Requests: httpapi.RequestsDefault, BodyBytes: budgetBytes, ResponseBytes: budgetBytes, FetchBytes: budgetBytes,
	}), nil
}

func (c *chat) serve(stop <-chan struct{}) error {
	ctx, cancel := context.WithCancel(c.ctx)
	var servers []*httpapi.Server
	defer func() {
		cancel()
		for _, s := range servers {
			s.Wait()
		}
	}()
	for _, i := range c.cluster.All() {
		s, err := c.frontEnd(ctx, i)
		if err != nil {
			return err
		}
		servers = append(servers, s)
	}

	return atRate(ctx, stop, chatsPerSecond, func() func() error {
		c.streams++
		talk := &conversation{
			report: c.report, number: c.streams, posted: make(chan time.Time, chatMessages),
			poster: servers[c.rnd.IntN(len(servers))], follower: servers[c.rnd.IntN(len(servers))],
		}
		return func() error { return talk.run(ctx) }
	})
}

type conversation struct {
	*report
	number           int
	poster, follower http.Handler   // the nodes that the two clients have reached
	posted           chan time.Time // when each post began
}

func (c *conversation) run(ctx context.Context) error {
	began := time.Now()
	create := c.request(ctx, http.MethodPut, "", nil)
	create.Header.Set("Stream-TTL", chatTTLSeconds)
	if _, err := send(c.poster, create, http.StatusCreated); err != nil {
		return err
	}
	c.waited("create", began)

	clients, ctx := errgroup.WithContext(ctx)
	clients.Go(func() error { return c.post(ctx) })
	clients.Go(func() error { return c.follow(ctx) })
	return clients.Wait()
}

func (c *conversation) post(ctx context.Context) error {
	for n := range chatMessages {
		time.Sleep(chatPause)
		began := time.Now()
		c.posted <- began
		message := c.request(ctx, http.MethodPost, "", payload(c.number, n, entryBytes))
		if _, err := send(c.poster, message, http.StatusNoContent); err != nil {
			return err
		}
		c.waited("post", began)
		c.appended.Add(entryBytes)
	}
	return nil
}

func (c *conversation) follow(ctx context.Context) error {
	offset := "-1"
	for n := 0; n < chatMessages; {
		poll := c.request(ctx, http.MethodGet, "?live=long-poll&offset="+url.QueryEscape(offset), nil)
		response, err := send(c.follower, poll, http.StatusOK, http.StatusNoContent)
		if err != nil {
			return err
		}
		for message := range slices.Chunk(response.Body.Bytes(), entryBytes) {
			if err := checkPayload(message, c.number, n, entryBytes); err != nil {
				return err
			}
			c.waited("delivery", <-c.posted)
			n++
		}
		offset = response.Header().Get("Stream-Next-Offset")
	}
	return nil
}

func (c *conversation) request(ctx context.Context, method, query string, body []byte) *http.Request {
	return streamRequest(ctx, method, fmt.Sprint("chat/", c.number), query, body)
}

func streamRequest(ctx context.Context, method, stream, query string, body []byte) *http.Request {
	r := httptest.NewRequestWithContext(ctx, method, "http://localhost/v1/stream/"+stream+query, bytes.NewReader(body))
	r.Header.Set("Content-Type", "application/octet-stream")
	return r
}

// send returns an error unless the response has one of the wanted statuses.
func send(server http.Handler, r *http.Request, wanted ...int) (*httptest.ResponseRecorder, error) {
	response := httptest.NewRecorder()
	server.ServeHTTP(response, r)
	if err := context.Cause(r.Context()); err != nil {
		return nil, fmt.Errorf("%s %s: %w", r.Method, r.URL, err)
	}
	if !slices.Contains(wanted, response.Code) {
		return nil, fmt.Errorf("%s %s: status %d, want one of %v: %s", r.Method, r.URL, response.Code, wanted, response.Body)
	}
	return response, nil
}
