//go:build unix

package main

import (
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/dev/faults"
)

const subscriptionName = "workers"

// work starts a worker of the subscription of a log.
func (t *trial) work(client object, log *wpd.Log, options fields) object {
	args := fields{"name": subscriptionName, "log": log.Name()}
	maps.Copy(args, options)
	return t.open(client, "work", args)
}

func (t *trial) subscriptionOf(log *wpd.Log) *wpd.Subscription {
	return t.cluster.Client.Subscription(subscriptionName, wpd.OfLog(log.Name()))
}

// stopWorker requires an orderly shutdown.
func (t *trial) stopWorker(worker object) {
	t.call(worker, "stop", nil)
	t.call(worker, "ended", nil)
}

// awaitJobs waits until the client's handlers have begun at least so many jobs, and returns all.
func (t *trial) awaitJobs(client object, count int) (jobs []job) {
	t.await(decimal(count)+" jobs", func() bool {
		jobs = t.call(client, "jobs", nil).Jobs
		return len(jobs) >= count
	})
	return jobs
}

// awaitSubscription waits until an existing subscription meets a condition.
func (t *trial) awaitSubscription(s *wpd.Subscription, what string, met func(wpd.SubscriptionInfo) bool) (info wpd.SubscriptionInfo) {
	t.await(what, func() bool {
		var err error
		info, err = s.Info(t.ctx)
		require.NoError(t, err)
		return met(info)
	})
	return info
}

func allDone(info wpd.SubscriptionInfo) bool { return info.Backlog == 0 && !info.Unread }

// wantOnce requires that the jobs are exactly these entries, each at its first attempt.
func (t *trial) wantOnce(jobs []job, want ...string) {
	var data []string
	for _, j := range jobs {
		require.Equal(t, 1, j.Attempt, "the attempt at LSN %d", j.LSN)
		data = append(data, string(j.Data))
	}
	t.wantData(want, data)
}

func shareAPrefix(t *trial) {
	want := make(map[string][]string)
	total := 0
	var logs []*wpd.Log
	for _, name := range numbered("log", 6, 0) {
		data := numbered(name+"+", 50, 0)
		log := t.create(name, data...)
		logs = append(logs, log)
		want[log.Name()] = data
		total += len(data)
	}
	client := t.connect(nil)
	var workers []object
	for range 3 {
		workers = append(workers, t.open(client, "work", fields{"name": subscriptionName, "prefix": t.prefix, "concurrency": 4}))
	}
	t.awaitJobs(client, total)

	large := randomBytes(1<<20 + 1)
	t.storeValue(logs[0], large, nil)
	t.store(logs[0], "", "last")
	want[logs[0].Name()] = append(want[logs[0].Name()], string(large), "", "last")
	t.awaitJobs(client, total+3)
	for _, worker := range workers {
		t.call(worker, "stop", nil)
	}
	for _, worker := range workers {
		t.call(worker, "ended", nil)
	}

	got := make(map[string][]job)
	for _, j := range t.call(client, "jobs", nil).Jobs {
		got[j.Log] = append(got[j.Log], j)
	}
	for _, log := range logs {
		t.wantOnce(got[log.Name()], want[log.Name()]...)
		require.Equal(t, log.ID(), got[log.Name()][0].LogID)
	}
	t.awaitSubscription(t.cluster.Client.Subscription(subscriptionName, wpd.OfPrefix(t.prefix)), "an empty backlog", allDone)
}

func retryFailures(t *trial) {
	log := t.create("log", "first", "fail", "later", "last")
	dead := t.create("dead")
	client := t.connect(nil)
	worker := t.work(client, log, fields{"maxAttempts": 2, "deadLetters": dead.Name()})
	t.awaitJobs(client, 5)
	info := t.awaitSubscription(t.subscriptionOf(log), "a dead letter and a stuck entry", func(info wpd.SubscriptionInfo) bool {
		return info.DeadLettered == 1 && info.Pending == 1 && info.Leased == 0
	})
	t.stopWorker(worker)

	attempts := make(map[string][]int)
	for _, j := range t.call(client, "jobs", nil).Jobs {
		attempts[string(j.Data)] = append(attempts[string(j.Data)], j.Attempt)
	}
	require.Equal(t, map[string][]int{"first": {1}, "fail": {1, 2}, "later": {1}, "last": {1}}, attempts)
	t.wantStored(dead, "fail")
	require.Len(t, info.StuckEntries, 1)
	require.Contains(t, info.StuckEntries[0].Error, "not yet")
	require.WithinDuration(t, time.Now().Add(time.Hour), info.StuckEntries[0].RetryAt, trialTime)
}

// outlastLease also requires that the worker ends by itself once its log is closed and done.
func outlastLease(t *trial) {
	const lease = 4 * time.Second // an extension must succeed within two thirds of it, also on a busy machine
	log := t.create("log", "hold")
	client := t.connect(nil)
	worker := t.work(client, log, fields{"leaseMs": lease.Milliseconds(), "concurrency": 2})
	t.awaitJobs(client, 1)
	require.NoError(t, retry.Sleep(t.ctx, lease+time.Second))
	t.call(worker, "proceed", nil)
	require.NoError(t, t.cluster.Client.CloseLog(t.ctx, log.Name()))
	t.call(worker, "ended", nil)
	t.wantOnce(t.call(client, "jobs", nil).Jobs, "hold")
}

// shutDownWorker has fast entries first, so that the worker holds those after the slow one too. No lease ends within the case.
func shutDownWorker(t *trial) {
	begun := append(numbered("before", 30, 0), "hold")
	rest := numbered("after", 30, 0)
	log := t.create("log", slices.Concat(begun, rest)...)
	options := fields{"order": "log", "leaseMs": time.Hour.Milliseconds()}
	client := t.connect(nil)
	worker := t.work(client, log, options)
	t.awaitJobs(client, len(begun))
	t.call(worker, "stop", nil)
	t.call(worker, "proceed", nil)
	t.call(worker, "ended", nil)
	t.wantOnce(t.call(client, "jobs", nil).Jobs, begun...)

	worker = t.work(client, log, options)
	t.wantOnce(t.awaitJobs(client, len(begun)+len(rest)), slices.Concat(begun, rest)...)
	t.stopWorker(worker)
}

func redefineAndDelete(t *trial) {
	log := t.create("log", "skipped", "handled")
	client := t.connect(nil)
	worker := t.work(client, log, fields{"order": "none", "from": "2"})
	t.wantOnce(t.awaitJobs(client, 1), "handled")
	t.wantRefusal(t.try(t.work(client, log, fields{"order": "log"}), "ended", nil).Error, "INVALID")

	subscription := t.subscriptionOf(log)
	require.NoError(t, subscription.Delete(t.ctx))
	t.wantError(t.try(worker, "ended", nil).Error, "NotFoundError")
	_, err := subscription.Info(t.ctx)
	require.ErrorIs(t, err, wpd.ErrNotFound, "the worker must not create it again")
}

func workThroughRestart(t *trial) {
	t.useOwnCluster(1)
	log := t.create("log", "before")
	client := t.connect(nil)
	worker := t.work(client, log, nil)
	t.awaitJobs(client, 1)
	t.awaitSubscription(t.subscriptionOf(log), "an empty backlog", allDone)

	require.NoError(t, faults.EndNode(t.cluster.Nodes[0], syscall.SIGKILL))
	require.NoError(t, t.cluster.Restart(t.ctx, 0))
	t.store(log, "after")
	t.awaitJobs(client, 2)
	t.awaitSubscription(t.subscriptionOf(log), "an empty backlog", allDone)
	t.stopWorker(worker)
	t.wantOnce(t.call(client, "jobs", nil).Jobs, "before", "after")
}
