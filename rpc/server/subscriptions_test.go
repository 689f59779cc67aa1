package server_test

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/server"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// scriptedSubscriptions records the last request, and answers with its fields.
type scriptedSubscriptions struct {
	logservice.Subscriptions
	pulled api.Pulled
	info   api.Subscription

	mu      sync.Mutex
	request any
}

func (s *scriptedSubscriptions) note(request any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.request = request
}

func (s *scriptedSubscriptions) Pull(ctx context.Context, r api.PullRequest) (api.Pulled, error) {
	s.note(r)
	select {
	case <-time.After(min(r.Wait, api.PullWaitMax)):
		return s.pulled, nil
	case <-ctx.Done():
		return api.Pulled{}, ctx.Err()
	}
}

// Answer calls the answers late that have a Next.
func (s *scriptedSubscriptions) Answer(_ context.Context, _ api.SubscriptionRef, answers []api.Answer) (late []int, _ error) {
	s.note(answers)
	for i, a := range answers {
		if a.Next != 0 {
			late = append(late, i)
		}
	}
	return late, nil
}

func (s *scriptedSubscriptions) ResetSubscription(_ context.Context, r api.SubscriptionReset) (api.Subscription, error) {
	s.note(r)
	return s.info, nil
}

func (s *scriptedSubscriptions) ListSubscriptions(_ context.Context, r api.SubscriptionListing) (api.SubscriptionPage, error) {
	s.note(r)
	return api.SubscriptionPage{Subscriptions: []api.Subscription{s.info}, Next: "next"}, nil
}

func serveSubscriptions(t *testing.T, service *scriptedSubscriptions, limits server.Limits) (*served, *client.Service) {
	s := serve(t, server.Config{Logs: &script{}, Subscriptions: service, Limits: limits})
	remote, err := client.Dial(t.Context(), client.Config{Addrs: []string{"node:1"}, Dialer: s.dialer, Forwarded: true})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, remote.Close()) })
	return s, remote
}

func TestSubscriptionCallsKeepEveryField(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		ref := api.SubscriptionRef{Name: "s", Log: "l", Prefix: "p", ID: 1}
		config := api.SubscriptionConfig{Order: api.OrderNone, MaxAttempts: 2, DeadLetters: "dead"}
		at := func(second int64) time.Time { return time.Unix(second, 0).UTC() }
		entry := fragment.Entry{Headers: []fragment.Header{{Key: "\xff", Value: []byte("v")}}, Data: make([]byte, 8<<20)}
		service := &scriptedSubscriptions{
			pulled: api.Pulled{ID: 1, Pending: 2, Waiting: "w", Finished: true, Deliveries: []api.Delivery{
				{Receipt: "r", Log: "l", LogID: 3, Attempt: 4, Entries: []api.Match{{Entry: entry, LSN: 5, Time: 6}}},
			}},
			info: api.Subscription{
				Ref: ref, Config: config, Created: at(1), Pending: 2, Leased: 3, Stuck: 4, Backlog: 5, Unread: true, Oldest: at(6),
				Waiting: "w", Warning: "x", DeadLettered: 7, Skipped: 8, DeletedLogs: 9,
				StuckEntries: []api.StuckEntry{{Log: "l", LogID: 1, LSN: 2, Time: at(3), Attempts: 4, Error: "e", RetryAt: at(5)}},
			},
		}
		s, remote := serveSubscriptions(t, service, server.Limits{})

		pull := api.PullRequest{Ref: ref, Config: config, Start: "tail", Entries: 3, Run: 2, Wait: time.Second, Lease: time.Hour, Owner: "o"}
		pulled, err := remote.Pull(ctx, pull)
		require.NoError(t, err)
		require.Equal(t, pull, service.request)
		require.True(t, assert.ObjectsAreEqual(service.pulled, pulled)) // a diff would have 8 MiB

		answers := []api.Answer{{Receipt: "r", Outcome: api.OutcomeRetry, Next: 2, Delay: time.Minute, Error: "e"}}
		_, err = remote.Answer(ctx, ref, answers)
		require.NoError(t, err)
		require.Equal(t, answers, service.request)

		reset := api.SubscriptionReset{Ref: ref, Start: "1", Config: config, NoDeadLetters: true, Owner: "o"}
		info, err := remote.ResetSubscription(ctx, reset)
		require.NoError(t, err)
		require.Equal(t, reset, service.request)
		require.Equal(t, service.info, info)

		listing := api.SubscriptionListing{Under: "u", After: "a", Shard: 3}
		page, err := remote.ListSubscriptions(ctx, listing)
		require.NoError(t, err)
		require.Equal(t, listing, service.request)
		require.Equal(t, api.SubscriptionPage{Subscriptions: []api.Subscription{service.info}, Next: "next"}, page)

		_, err = remote.Pull(ctx, api.PullRequest{Ref: api.SubscriptionRef{Name: "\xff"}})
		require.ErrorIs(t, err, api.ErrInvalid)

		service.pulled = api.Pulled{}
		_, err = logv1.NewSubscriptionServiceClient(s.conn()).Pull(ctx, &logv1.PullRequest{LeaseMicros: math.MaxUint64})
		require.NoError(t, err)
		require.Greater(t, service.request.(api.PullRequest).Lease, api.LeaseMax, "it must not overflow")
	})
}

func TestAnswersWithLongErrorsGetThrough(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		service := &scriptedSubscriptions{}
		_, remote := serveSubscriptions(t, service, server.Limits{})
		answers := make([]api.Answer, api.AnswersMax)
		for i := range answers {
			answers[i] = api.Answer{Receipt: fmt.Sprintf("%080d", i), Outcome: api.OutcomeRetry, Error: "x" + strings.Repeat("é", 1000)}
		}
		answers[1].Next = 1
		answers[4000].Next = 1
		late, err := remote.Answer(t.Context(), api.SubscriptionRef{}, answers)
		require.NoError(t, err)
		require.Equal(t, []int{1, 4000}, late)
		last := service.request.([]api.Answer)
		require.Less(t, len(last), len(answers))
		require.Equal(t, "x"+strings.Repeat("é", 127), last[0].Error)
	})
}

func TestWaitingPullsLeaveRoomForAnswers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const calls = 600
		_, remote := serveSubscriptions(t, &scriptedSubscriptions{}, server.Limits{Calls: calls})
		var pulls sync.WaitGroup
		ended := make(chan error, 2*calls)
		for range cap(ended) {
			pulls.Go(func() {
				_, err := remote.Pull(t.Context(), api.PullRequest{Wait: api.PullWaitMax})
				ended <- err
			})
			time.Sleep(time.Millisecond)
		}
		time.Sleep(50 * time.Second)
		refused := len(ended)
		require.InDelta(t, calls, refused, 50, "each connection has a few calls of its own")
		for range refused {
			require.ErrorContains(t, <-ended, "too many calls")
		}
		_, err := remote.Answer(t.Context(), api.SubscriptionRef{}, nil)
		require.NoError(t, err)
		pulls.Wait()
		for range len(ended) {
			require.NoError(t, <-ended)
		}
	})
}

func TestDrainEndsWaitingPulls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, remote := serveSubscriptions(t, &scriptedSubscriptions{}, server.Limits{})
		ended := make(chan error, rpc.StreamsMax+1)
		for range cap(ended) {
			go func() {
				_, err := remote.Pull(t.Context(), api.PullRequest{Wait: api.PullWaitMax})
				ended <- err
			}()
		}
		time.Sleep(30 * time.Second)
		require.Empty(t, ended)
		s.Drain()
		synctest.Wait()
		require.Len(t, ended, cap(ended))
		for range cap(ended) {
			require.ErrorIs(t, <-ended, api.ErrUnavailable)
		}
	})
}
