package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
)

// No other client trims, deletes or cleans these logs.
const (
	jobsPrefix = "jobs-"
	failedJobs = "failed-jobs" // has the dead letters of all subscriptions
)

// poison ends the data of a job that fails at every attempt, if its subscription has dead letters.
const poison = " with poison"

var jobLogs = []string{jobsPrefix + "0", jobsPrefix + "1"}

// subscriptionPlan is the size of the workload.
type subscriptionPlan struct {
	subscriptions int
	workers       int           // of each subscription
	feedPause     time.Duration // at most, between two appends to a log
	pullPause     time.Duration // at most, between two pulls of a worker
	markers       bool          // some appends are atomic, which leaves LSNs without an entry
}

var subscriptionsInStorms = subscriptionPlan{subscriptions: 2, workers: 2, feedPause: time.Minute, pullPause: 24 * time.Second}

// jobQueues appends jobs to logs, and has unreliable workers share them through subscriptions.
type jobQueues struct {
	subscriptionPlan
	w           *world
	client      *wpd.Client
	logs        []*wpd.Log
	subscribers []*subscriber

	mu    sync.Mutex // guards acked
	acked map[jobID]string
}

// jobID names an entry of a source.
type jobID struct {
	log string
	lsn wpd.LSN
}

func (j jobID) String() string { return fmt.Sprintf("LSN %d of %s", j.lsn, j.log) }

// newJobQueues creates the logs. The workers create the subscriptions.
func newJobQueues(ctx context.Context, w *world, plan subscriptionPlan) (*jobQueues, error) {
	q := &jobQueues{subscriptionPlan: plan, w: w, client: w.Dial("workers"), acked: map[jobID]string{}}
	rnd := rand.New(rand.NewPCG(w.seed, 1<<56))
	for _, name := range jobLogs {
		var config wpd.LogConfig
		if w.hasJournals() && rnd.IntN(3) == 0 {
			config.Durability = wpd.DurabilityJournal
		}
		log, err := q.client.Create(ctx, name, config)
		if err != nil {
			return nil, err
		}
		q.logs = append(q.logs, log)
	}
	for i := range plan.subscriptions {
		q.subscribers = append(q.subscribers, q.newSubscriber(w.seed*uint64(plan.subscriptions)+uint64(i)))
	}
	return q, nil
}

// newSubscriber returns one of twelve kinds of subscription. Consecutive numbers give all kinds.
func (q *jobQueues) newSubscriber(n uint64) *subscriber {
	s := &subscriber{jobQueues: q}
	s.config.Order = []api.Order{api.OrderByLog, api.OrderByKey, api.OrderNone}[n%3]
	s.ref.Name = fmt.Sprintf("%v-%d", s.config.Order, n%12)
	if n%2 == 0 {
		s.ref.Prefix = jobsPrefix
	} else {
		s.ref.Log = jobLogs[0]
	}
	if (n+n/2)%2 == 0 { // for one of each pair
		s.config.DeadLetters = failedJobs
		s.config.MaxAttempts = 1 + uint32(n/12%3)
	}
	return s
}

// start runs the feeders and the workers until ctx ends.
func (q *jobQueues) start(ctx context.Context, all *sync.WaitGroup) {
	seeds := rand.New(rand.NewPCG(q.w.seed, 1<<56|1))
	for i := range q.logs {
		rnd := splitRand(seeds)
		all.Go(func() { q.feed(ctx, rnd, i) })
	}
	for _, s := range q.subscribers {
		for range q.workers {
			rnd := splitRand(seeds)
			all.Go(func() { s.work(ctx, rnd) })
		}
	}
}

// splitRand returns a generator for another goroutine.
func splitRand(rnd *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(rnd.Uint64(), 0)) }

func (q *jobQueues) feed(ctx context.Context, rnd *rand.Rand, log int) {
	for sleepUpTo(ctx, rnd, q.feedPause) {
		limited, cancel := context.WithTimeout(ctx, callSpan)
		err := q.appendJobs(limited, rnd, log)
		cancel()
		if err != nil && ctx.Err() == nil && !excused(err) {
			q.w.Errorf("append to log %s: %v", jobLogs[log], err)
		}
	}
}

func (q *jobQueues) appendJobs(ctx context.Context, rnd *rand.Rand, log int) error {
	entries := make([]wpd.Entry, 1+rnd.IntN(5))
	for i := range entries {
		entries[i].Data = fmt.Appendf(nil, "job %x", rnd.Uint64())
		if rnd.IntN(4<<i) == 0 { // mostly the first, which may follow a marker
			entries[i].Data = append(entries[i].Data, poison...)
		}
		if key := oneOf(rnd, "a", "a", "b", "c", ""); key != "" {
			entries[i] = wpd.Keyed([]byte(key), entries[i].Data)
		}
	}
	ack, err := q.append(ctx, q.logs[log], entries, q.markers && rnd.IntN(2) == 0)
	if err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, e := range entries {
		q.acked[jobID{jobLogs[log], ack.From + wpd.LSN(i)}] = string(e.Data)
	}
	return nil
}

func (q *jobQueues) append(ctx context.Context, log *wpd.Log, entries []wpd.Entry, atomic bool) (wpd.Ack, error) {
	if atomic {
		acks, err := q.client.AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{{Log: log, Entries: entries}}})
		if err != nil {
			return wpd.Ack{}, err
		}
		return acks[0], nil
	}
	out, err := log.Writer(ctx)
	if err != nil {
		return wpd.Ack{}, err
	}
	defer q.w.closeLater(out)
	return out.AppendBatch(ctx, entries)
}

// end finishes the jobs and checks all that the workers have seen, once all faults and the workers have ended.
func (q *jobQueues) end(ctx context.Context) error {
	if err := q.awaitTransactions(ctx); err != nil {
		return err
	}
	failures := make([]error, len(q.subscribers))
	var draining sync.WaitGroup
	for i, s := range q.subscribers {
		draining.Go(func() {
			if err := s.drain(ctx, q.client); err != nil {
				failures[i] = fmt.Errorf("drain %v: %w", s.ref, err)
			}
		})
	}
	draining.Wait()
	if err := errors.Join(failures...); err != nil {
		return err
	}
	jobs, err := q.readLogs(ctx, jobLogs...)
	if err != nil {
		return err
	}
	for id, data := range q.acked {
		if string(jobs[id].Data) != data {
			return fmt.Errorf("%v has %q, but %q was acknowledged", id, jobs[id].Data, data)
		}
	}
	letters, err := q.readLogs(ctx, failedJobs)
	if err != nil {
		return err
	}
	for i, s := range q.subscribers {
		if err := s.check(ctx, jobs, letters); err != nil {
			failures[i] = fmt.Errorf("%v: %w", s.ref, err)
		}
	}
	return errors.Join(failures...)
}

// awaitTransactions returns when no abandoned atomic append holds back an acknowledged entry.
func (q *jobQueues) awaitTransactions(ctx context.Context) error {
	for {
		_, err := q.readLogs(ctx, jobLogs...)
		if !excused(err) || retry.Sleep(ctx, time.Second) != nil {
			return err
		}
	}
}

// readLogs returns the entries of those of the logs that exist.
func (q *jobQueues) readLogs(ctx context.Context, names ...string) (map[jobID]wpd.Entry, error) {
	all := map[jobID]wpd.Entry{}
	for _, name := range names {
		log, err := q.client.Log(ctx, name)
		if errors.Is(err, wpd.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		for e, err := range log.Read(ctx, wpd.Earliest, wpd.Linearizable()) {
			if err != nil {
				return nil, fmt.Errorf("read log %s: %w", name, err)
			}
			all[jobID{name, e.LSN}] = e
		}
	}
	return all, nil
}

// drain is a reliable worker. It returns when the subscription says that all acknowledged entries are done.
func (s *subscriber) drain(ctx context.Context, client *wpd.Client) error {
	for {
		pulled, held, err := s.pull(ctx, client, api.PullRequest{Entries: 100, Run: 100, Lease: leaseMax})
		var answers []*answer
		for _, d := range held {
			answers = append(answers, d.newAnswer(api.OutcomeDone, len(d.Entries)))
		}
		if len(answers) > 0 {
			err = s.send(ctx, client, answers)
		}
		switch {
		case err != nil && !excused(err):
			return err
		case err == nil && len(held) > 0:
		case err == nil && pulled.Pending == 0:
			return nil
		case retry.Sleep(ctx, time.Second) != nil:
			return errors.Join(fmt.Errorf("%d are still pending; it waits for %q", pulled.Pending, pulled.Waiting), err)
		}
	}
}

// checkCopy checks that no subscription of a recovered cluster stands beyond the end of its log: each must deliver a new entry.
func (q *jobQueues) checkCopy(ctx context.Context, r *recoveredCluster) error {
	if slices.ContainsFunc(jobLogs, r.HasLost) { // its subscriptions wait for an operator
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, recoveryTime)
	defer cancel()
	log, err := r.Client().CreateOrOpen(ctx, jobLogs[0], wpd.LogConfig{})
	if err != nil {
		return err
	}
	out, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	lsn, err := out.Append(ctx, []byte("a job after the recovery"))
	if err = errors.Join(err, out.Close()); err != nil {
		return err
	}
	added := jobID{jobLogs[0], lsn}
	for _, original := range q.subscribers {
		s := &subscriber{jobQueues: q, ref: original.ref, config: original.config}
		err := s.drain(ctx, r.Client())
		if s.awaitsUpgrade(err) {
			return nil
		}
		// A copy that has not adopted the key store cannot create the log for dead letters, if it is older than that.
		_, missing := r.Client().Log(ctx, failedJobs)
		if errors.Is(err, api.ErrKey) && errors.Is(missing, api.ErrNotFound) {
			continue
		}
		if err != nil {
			return fmt.Errorf("drain %v: %w", s.ref, err)
		}
		endsWithAdded := func(d *delivery) bool { return d.job(len(d.Entries)-1) == added }
		if !slices.ContainsFunc(s.deliveries, endsWithAdded) {
			return fmt.Errorf("%v has not delivered %v, which was appended after the recovery", s.ref, added)
		}
	}
	return nil
}
