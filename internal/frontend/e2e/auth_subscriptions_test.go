package e2e

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func doNothing(context.Context, wpd.Job) error { return nil }

func TestSubscriptionsNeedReadAndCursor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		add(t, w.log("orders/a"), wpd.Entry{Data: []byte("x")})
		w.log("dead")
		ofLog, ofPrefix := wpd.OfLog("orders/a"), wpd.OfPrefix("orders/")
		plain := wpd.WorkOptions{UntilIdle: true}
		withDeadLetters := wpd.WorkOptions{UntilIdle: true, MaxAttempts: 2, DeadLetters: "dead"}
		for name, c := range map[string]struct {
			allow   []string
			source  wpd.Source
			options wpd.WorkOptions
			want    error
		}{
			"log":            {[]string{"read,cursor:orders/a"}, ofLog, plain, nil},
			"log-read":       {[]string{"read:orders/a"}, ofLog, plain, wpd.ErrNotAllowed},
			"log-cursor":     {[]string{"cursor:orders/a"}, ofLog, plain, wpd.ErrNotAllowed},
			"prefix":         {[]string{"read:orders/*", "cursor:o*"}, ofPrefix, plain, nil},
			"prefix-read":    {[]string{"read:orders/*", "cursor:orders/a"}, ofPrefix, plain, wpd.ErrNotAllowed},
			"prefix-cursor":  {[]string{"read:orders/a*", "cursor:orders/*"}, ofPrefix, plain, wpd.ErrNotAllowed},
			"letters":        {[]string{"read,cursor:orders/*", "append:dead"}, ofPrefix, withDeadLetters, nil},
			"letters-denied": {[]string{"read,cursor:*"}, ofPrefix, withDeadLetters, wpd.ErrNotAllowed},
		} {
			secret := w.token(name, wpd.TokenConfig{}, c.allow...)
			for at := range 3 {
				s := w.client(at, secret).Subscription(name, c.source)
				require.ErrorIs(t, s.Work(w.ctx, c.options, doNothing), c.want, name)
				_, err := s.Reset(w.ctx, wpd.ResetOptions{Start: "earliest", MaxAttempts: c.options.MaxAttempts, DeadLetters: c.options.DeadLetters})
				require.ErrorIs(t, err, c.want, name)
			}
			_, err := w.Client().Subscription(name, c.source).Info(w.ctx)
			require.Equal(t, c.want == nil, err == nil, "only an allowed call creates %s: %v", name, err)
		}
	})
}

func TestListingHidesOtherSubscriptions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		w.log("orders/a")
		w.log("secret")
		for name, source := range map[string]wpd.Source{
			"log": wpd.OfLog("orders/a"), "prefix": wpd.OfPrefix("orders/"), "wider": wpd.OfPrefix("o"), "other": wpd.OfLog("secret"),
		} {
			_, err := w.Client().Subscription(name, source).Reset(w.ctx, wpd.ResetOptions{Start: "tail"})
			require.NoError(t, err)
		}
		names := func(c *wpd.Client) (all []string) {
			for info, err := range c.Subscriptions(w.ctx, "") {
				require.NoError(t, err)
				all = append(all, info.Ref.Name)
			}
			return all
		}
		require.Equal(t, []string{"wider", "prefix", "log", "other"}, names(w.Client()))
		secret := w.token("app", wpd.TokenConfig{}, "read:orders/*")
		for at := range 3 {
			require.Equal(t, []string{"prefix", "log"}, names(w.client(at, secret)))
		}
	})
}

func TestWorkerEndsWithItsGrant(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		log := w.log("orders/a")
		for name, end := range map[string]func(){
			"narrowed": func() {
				w.set("narrowed", wpd.TokenChange{Remove: []string{"read:orders/*"}})
				time.Sleep(time.Second)
				add(t, log, wpd.Entry{Data: []byte("secret")})
			},
			"revoked": func() { require.NoError(t, w.Client().RevokeToken(w.ctx, "revoked")) },
		} {
			secret := w.token(name, wpd.TokenConfig{}, "read:orders/*", "cursor:orders/*")
			ended := make(chan error, 3)
			for at := range 3 {
				s := w.client(at, secret).Subscription(name, wpd.OfPrefix("orders/"))
				go func() {
					ended <- s.Work(w.ctx, wpd.WorkOptions{Start: "tail"}, func(_ context.Context, job wpd.Job) error {
						t.Errorf("the %s token got %q", name, job.Data)
						return nil
					})
				}()
			}
			time.Sleep(3 * time.Second)
			require.Empty(t, ended)
			end()
			time.Sleep(time.Second)
			require.Len(t, ended, 3, name)
			for range 3 {
				require.ErrorIs(t, <-ended, wpd.ErrNotAllowed)
			}
		}
	})
}
