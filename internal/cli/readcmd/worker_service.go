package readcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// errGiveBack is a handler's error for an entry that stdout could not take. That must not count as an attempt, or the
// entry could become a dead letter.
var errGiveBack = errors.New("the worker's stdout has failed")

// workerService is the service below Subscription.Work. It adds what a handler cannot do: it gives entries back, and
// tells the user why none come.
type workerService struct {
	logservice.Service
	stderr io.Writer

	// Of the last Pull. Work makes one at a time.
	waiting string
	away    bool
}

func (s *workerService) Pull(ctx context.Context, r api.PullRequest) (api.Pulled, error) {
	pulled, err := s.Service.Pull(ctx, r)
	away := errors.Is(err, wpd.ErrUnavailable) && ctx.Err() == nil
	if away && !s.away {
		fmt.Fprintf(s.stderr, "warning: %v; the worker keeps trying\n", err)
	}
	s.away = away
	if err != nil {
		return pulled, err
	}
	if pulled.Waiting != "" && pulled.Waiting != s.waiting {
		fmt.Fprintln(s.stderr, "warning: the subscription waits:", output.OneLine(pulled.Waiting))
	}
	s.waiting = pulled.Waiting
	return pulled, nil
}

func (s *workerService) Answer(ctx context.Context, ref api.SubscriptionRef, answers []api.Answer) ([]int, error) {
	answers = slices.Clone(answers)
	for i, a := range answers {
		if a.Outcome == api.OutcomeRetry && a.Error == errGiveBack.Error() {
			answers[i] = api.Answer{Receipt: a.Receipt, Outcome: api.OutcomeRelease, Next: a.Next}
		}
	}
	return s.Service.Answer(ctx, ref, answers)
}
