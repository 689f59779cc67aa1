package renewal_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/base/renewal"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

var errDown = errors.New("503\n\tdown")

// issuer is a token service whose tokens are 1, 2, 3 and so on.
type issuer struct {
	*renewal.Source[int]
	t   *testing.T
	log strings.Builder

	mu       sync.Mutex
	lifetime time.Duration
	delay    time.Duration
	down     bool
	asked    int
	issued   int
}

func withIssuer(t *testing.T, test func(t *testing.T, s *issuer)) {
	bubble.Test(t, func(t *testing.T) {
		s := &issuer{t: t, lifetime: time.Hour, delay: time.Millisecond}
		s.Source = renewal.New("Test", s.fetch, slog.New(slog.NewTextHandler(&s.log, nil)))
		test(t, s)
		time.Sleep(renewal.TimeoutMax) // the last fetch ends
	})
}

func (s *issuer) fetch(ctx context.Context, _ bool) (int, time.Time, error) {
	s.mu.Lock()
	s.asked++
	delay := s.delay
	s.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return 0, time.Time{}, ctx.Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down {
		return 0, time.Time{}, errDown
	}
	s.issued++
	return s.issued, time.Now().Add(s.lifetime), nil
}

func (s *issuer) set(delay time.Duration, down bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delay, s.down = delay, down
}

func (s *issuer) fetches() int {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.asked
}

func (s *issuer) get() int {
	s.t.Helper()
	token, err := s.Get(s.t.Context())
	require.NoError(s.t, err)
	return token
}

// serve makes a request each second, of which none may wait. It returns the last token.
func (s *issuer) serve(d time.Duration) (token int) {
	s.t.Helper()
	for range d / time.Second {
		time.Sleep(time.Second)
		began := time.Now()
		token = s.get()
		require.Zero(s.t, time.Since(began))
	}
	return token
}

func TestRenewsEarly(t *testing.T) {
	withIssuer(t, func(t *testing.T, s *issuer) {
		s.set(3*time.Second, false)
		require.Equal(t, 1, s.get())
		require.Equal(t, 1, s.serve(29*time.Minute))
		require.Equal(t, 2, s.serve(2*time.Minute))
		require.Equal(t, 2, s.fetches())

		time.Sleep(24 * time.Hour)
		require.Equal(t, 2, s.fetches(), "an idle client asks for nothing")
		require.Equal(t, 3, s.get(), "and does not send an expired token")
	})
}

func TestOutageAtRenewal(t *testing.T) {
	for name, delay := range map[string]time.Duration{"refuses": time.Millisecond, "hangs": 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			withIssuer(t, func(t *testing.T, s *issuer) {
				s.get()
				s.set(delay, true)
				require.Equal(t, 1, s.serve(90*time.Minute), "the store decides whether it has expired")
				require.Greater(t, s.fetches(), 100)
				require.Less(t, s.fetches(), 380)
				s.set(time.Millisecond, false)
				require.Equal(t, 2, s.serve(renewal.TimeoutMax+2*time.Second))
				require.Equal(t, 1, strings.Count(s.log.String(), "cannot renew the credentials"))
				require.Contains(t, s.log.String(), "renewed the credentials after failures")
			})
		})
	}
}

func TestFirstFetchFails(t *testing.T) {
	withIssuer(t, func(t *testing.T, s *issuer) {
		s.set(time.Millisecond, true)
		_, err := s.Get(t.Context())
		require.ErrorIs(t, err, errDown)
		require.EqualError(t, err, "cannot get credentials for Test: 503 down")

		s.set(15*time.Second, false)
		impatient, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = s.Get(impatient)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "waiting for the token service")
		require.ErrorContains(t, err, "503 down")

		_, err = s.Get(t.Context())
		require.ErrorContains(t, err, "no answer from the token service within 10s")
		require.NotErrorIs(t, err, context.DeadlineExceeded, "the caller's context has not ended")
		require.ErrorAs(t, err, new(*net.OpError))
		require.Equal(t, 1, s.get(), "a slow token service gets more time")
	})
}

func TestRefusalsShareOneFetch(t *testing.T) {
	withIssuer(t, func(t *testing.T, s *issuer) {
		refused := s.get()
		s.set(5*time.Second, false)
		var requests sync.WaitGroup
		for i := range 100 {
			requests.Go(func() {
				time.Sleep(time.Duration(i) * 100 * time.Millisecond)
				token, err := s.Replace(t.Context(), refused)
				assert.NoError(t, err)
				assert.Equal(t, 2, token)
			})
		}
		require.Equal(t, 1, s.serve(3*time.Second), "other requests do not wait")
		requests.Wait()
		require.Equal(t, 2, s.fetches())
	})
}

func TestLastingRefusal(t *testing.T) {
	for _, down := range []bool{false, true} {
		withIssuer(t, func(t *testing.T, s *issuer) {
			s.get()
			s.set(time.Millisecond, down)
			for range 6000 {
				_, err := s.Replace(t.Context(), s.get())
				require.Equal(t, down, errors.Is(err, errDown))
				time.Sleep(100 * time.Millisecond)
			}
			require.InDelta(t, 65, s.fetches(), 5, "in ten minutes")

			s.set(time.Millisecond, false)
			time.Sleep(time.Minute)
			for range 2 {
				refused := s.get()
				token, err := s.Replace(t.Context(), refused)
				require.NoError(t, err)
				require.Greater(t, token, refused, "the pauses begin anew")
			}
		})
	}
}

// TestTokensThatArriveExpired: this machine's clock is ahead, or the token service has no better ones.
func TestTokensThatArriveExpired(t *testing.T) {
	withIssuer(t, func(t *testing.T, s *issuer) {
		s.lifetime = -time.Minute
		s.get()
		s.serve(10 * time.Minute)
		require.InDelta(t, 65, s.fetches(), 5)
	})
}
