package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
)

const (
	// stallSpan bounds an append to a healthy log, and the refusal of a Writer's batches. It is the time of some dozen requests to the store.
	stallSpan = 2 * time.Second

	batchesRefused = "batches refused beside a healthy log" // keys of Result.Space
	healthyAppends = "appends beside refused batches"
)

// refusedBatches has Writers send batches that must be refused, while their client appends to a healthy log.
// Neither that log nor the refusals must stall.
var refusedBatches = workload{
	name: "refused-batches", rounds: 4, shows: []string{batchesRefused, healthyAppends},
	withSite: func(s *site) round { return (&refusals{site: s}).round },
}

type refusals struct {
	*site
	rounds int
}

// refusal is a reason to refuse batches. Its function returns a Writer of the log whose batches will be refused, with those options.
type refusal struct {
	name    string
	prepare func(ctx context.Context, log *wpd.Log) (*wpd.Writer, error)
	options []wpd.AppendOption
}

func (r *refusals) reasons() []refusal {
	return []refusal{
		{name: "fenced by an exclusive Writer", prepare: r.fencedBy(wpd.Exclusive())},
		{name: "fenced by their producer's name", prepare: r.fencedBy(wpd.ProducerID("refused"))},
		{name: "of a deleted log", prepare: func(ctx context.Context, log *wpd.Log) (*wpd.Writer, error) {
			out, err := r.openUsed(ctx, log)
			if err != nil {
				return nil, err
			}
			return out, r.client.Delete(ctx, log.Name())
		}},
		{name: "with a false condition", options: []wpd.AppendOption{wpd.IfTail(1)}, prepare: func(ctx context.Context, log *wpd.Log) (*wpd.Writer, error) {
			return r.openUsed(ctx, log)
		}},
	}
}

// openUsed opens a Writer, and appends an entry with it.
func (r *refusals) openUsed(ctx context.Context, log *wpd.Log, options ...wpd.WriterOption) (*wpd.Writer, error) {
	out, err := log.Writer(ctx, options...)
	if err != nil {
		return nil, err
	}
	_, err = out.Append(ctx, []byte("first"))
	return out, err
}

func (r *refusals) fencedBy(option wpd.WriterOption) func(context.Context, *wpd.Log) (*wpd.Writer, error) {
	return func(ctx context.Context, log *wpd.Log) (*wpd.Writer, error) {
		out, err := r.openUsed(ctx, log, option)
		if err != nil {
			return nil, err
		}
		successor, err := log.Writer(ctx, option)
		if err != nil {
			return nil, err
		}
		return out, successor.Close()
	}
}

func (r *refusals) round(ctx context.Context, rnd *rand.Rand) error {
	r.rounds++
	log, err := r.client.CreateOrOpen(ctx, "healthy", wpd.LogConfig{})
	if err != nil {
		return err
	}
	healthy, err := r.openUsed(ctx, log)
	if err != nil {
		return err
	}
	defer r.closeLater(healthy)

	reasons := r.reasons()
	reason := reasons[(int(r.seed%4)+r.rounds)%len(reasons)]
	writers := make([]*wpd.Writer, 2+rnd.IntN(4))
	for i := range writers {
		log, err := r.client.Create(ctx, fmt.Sprintf("refused-%d-%d", r.rounds, i), wpd.LogConfig{})
		if err != nil {
			return err
		}
		if writers[i], err = reason.prepare(ctx, log); err != nil {
			return err
		}
		defer r.closeLater(writers[i])
	}

	var senders sync.WaitGroup
	defer senders.Wait()
	for _, out := range writers {
		batches := fragment.InFlightMax/2 + rnd.IntN(fragment.InFlightMax)
		senders.Go(func() { r.sendRefused(ctx, out, reason, batches) })
	}
	for range 5 {
		sleepUpTo(ctx, rnd, 50*time.Millisecond)
		began := time.Now()
		if _, err := healthy.Append(ctx, []byte("good")); err != nil {
			return err
		}
		r.did(healthyAppends, 1)
		if took := time.Since(began); took > stallSpan {
			r.Errorf("an append to a healthy log took %v, beside the batches of %d Writers %s", took, len(writers), reason.name)
		}
	}
	return nil
}

func (r *refusals) sendRefused(ctx context.Context, out *wpd.Writer, reason refusal, batches int) {
	began := time.Now()
	var all []*wpd.Pending
	for range batches {
		all = append(all, out.AppendBatchAsync(ctx, []wpd.Entry{{Data: []byte("refused")}}, reason.options...))
	}
	for _, p := range all {
		if _, err := p.Wait(ctx); err == nil || errors.Is(err, wpd.ErrUncertain) {
			r.Errorf("a batch of a Writer %s was not refused: %v", reason.name, err)
			return
		}
		r.did(batchesRefused, 1)
	}
	if took := time.Since(began); took > stallSpan {
		r.Errorf("it took %v to refuse %d batches of a Writer %s", took, batches, reason.name)
	}
}
