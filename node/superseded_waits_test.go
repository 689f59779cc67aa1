package node_test

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// proposingCalls are the calls of the program, with more that change the generation of a log.
func proposingCalls(ctx context.Context, p *program, exclusive *wpd.Log) map[string]func() error {
	calls := p.calls(ctx)
	calls["ReleaseExclusive"] = func() error { return exclusive.ReleaseExclusive(ctx) }
	calls["Writer with a term"] = func() error { return errOf(p.log.Writer(ctx, wpd.ExclusiveAt(7))) }
	return calls
}

// The successor's fence takes the key of a record that is on its way. The old instance never learns more about that record.
func TestSupersededNodeEndsCallWhoseRecordIsOnItsWay(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(proposingCalls(t.Context(), &program{}, nil))) {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { supersedeDuringRecord(t, name, false) })
		})
	}
}

var surelyProposing = []string{"exclusive Writer", "ReleaseExclusive", "Writer with a term", "Create"}

func TestSupersededNodeEndsCallWhoseRecordHangs(t *testing.T) {
	for _, name := range surelyProposing {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { supersedeDuringRecord(t, name, true) })
		})
	}
}

// supersedeDuringRecord starts a successor while the record of a call hangs, if the call has one. stays says that it
// hangs even afterwards.
func supersedeDuringRecord(t *testing.T, call string, stays bool) {
	b := newStatelessBucket(t)
	old := b.start()
	defer old.kill()
	p := newProgram(t, old)
	defer p.close(t)
	exclusive := old.put(t, "exclusive")
	require.NoError(t, errOf(exclusive.Writer(t.Context(), wpd.Exclusive())))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()

	records := old.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: metalog.Prefix, Hang: true})
	defer records.Remove()
	result := make(chan error, 1)
	go func() { result <- proposingCalls(ctx, p, exclusive)[call]() }()
	time.Sleep(2 * time.Second) // longer than the reads before a record take
	if len(result) > 0 || records.Waiting() == 0 {
		require.NotContains(t, surelyProposing, call)
		cancel()
		t.Logf("the call has no record, and ends with: %v", <-result)
		return
	}

	defer b.start().kill()
	if !stays {
		records.Remove()
	}
	<-old.Done()
	began := time.Now()
	require.ErrorIs(t, <-result, node.ErrSuperseded)
	require.Less(t, time.Since(began), atOnce)
	closesAtOnce(t, old)
}

// The reader asks whether an earlier entry can still come, and is the first to meet the successor's fence.
func TestSupersededNodeEndsReaderPastItsTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		old := b.start()
		defer old.kill()
		log := old.put(t, "a", "1")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		follower, err := log.Reader(ctx, wpd.Tail, wpd.Follow(), wpd.Until(time.Now().Add(time.Second)))
		require.NoError(t, err)
		defer func() { require.NoError(t, follower.Close()) }()

		reads := old.faults.Add(blobtest.Fault{Kind: blobtest.Read, Hang: true})
		result := make(chan error, 1)
		go func() { result <- errOf(follower.Next(ctx)) }()
		defer b.start().kill()
		time.Sleep(3 * time.Second)
		require.Empty(t, result)
		reads.Remove()
		<-old.Done()
		began := time.Now()
		require.ErrorIs(t, <-result, node.ErrSuperseded)
		require.Less(t, time.Since(began), atOnce)
	})
}
