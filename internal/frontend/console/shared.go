package console

import (
	"context"
	"time"

	"golang.org/x/sync/singleflight"
)

// sharedTimeout bounds the work for a shared answer.
const sharedTimeout = 10 * time.Second

// shared is an answer about all logs, which costs too much to work out for each page that polls.
type shared[T any] struct {
	flight singleflight.Group // its function alone uses the other fields
	at     time.Time
	value  T
}

// get returns an answer that is at most that old. It must not be changed.
func (s *shared[T]) get(ctx context.Context, ageMax time.Duration, load func(context.Context) (T, error)) (T, error) {
	v, err, _ := s.flight.Do("", func() (any, error) {
		if time.Since(s.at) < ageMax {
			return s.value, nil
		}
		// Other pages get the result too, so it must not end with this request.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sharedTimeout)
		defer cancel()
		value, err := load(ctx)
		if err == nil {
			s.at, s.value = time.Now(), value
		}
		return value, err
	})
	return v.(T), err
}
