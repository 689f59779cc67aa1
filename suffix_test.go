package wpd_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// The tests in this file check the code of example_suffix_test.go, which another package cannot import.

func TestGuideShowsTheTestedRecipesForASuffix(t *testing.T) {
	page, err := os.ReadFile("docs/use/forks.md")
	require.NoError(t, err)
	source, err := os.ReadFile("example_suffix_test.go")
	require.NoError(t, err)
	blocks := strings.Split(string(page), "```go\n")[1:]
	require.Len(t, blocks, 2)
	for _, rest := range blocks {
		block, _, _ := strings.Cut(rest, "```")
		require.Contains(t, string(source), block)
	}
}

// The program dies at each moment of the one append, and later trims before each LSN.
func TestDropASuffixWithARecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		const bucketDelay = 25 * time.Millisecond
		c := testcluster.New(t, 1, testcluster.WithLinks(testcluster.Link{}, testcluster.Link{Delay: bucketDelay}))
		before := []record{{Index: 1, Data: "a"}, {Index: 2, Data: "b"}, {Index: 3, Data: "c"}}
		after := []record{{Index: 1, Data: "a"}, {Index: 2, Data: "x"}}
		var log *wpd.Log
		var writer *wpd.Writer
		var outcomes [][]record
		for _, lifetime := range []time.Duration{0, bucketDelay, time.Minute} {
			var err error
			log, err = c.Client().Create(ctx, "log-"+lifetime.String(), wpd.LogConfig{})
			require.NoError(t, err)
			writer, err = log.Writer(ctx, wpd.Exclusive())
			require.NoError(t, err)
			require.NoError(t, appendRecords(ctx, writer, before...))
			alive, cancel := context.WithTimeout(ctx, lifetime)
			err = appendRecords(alive, writer, record{Index: 2, Drop: true}, after[1])
			cancel()
			require.Equal(t, lifetime == bucketDelay, errors.Is(err, wpd.ErrUncertain))
			writer, err = log.Writer(ctx, wpd.Exclusive())
			require.NoError(t, err)
			live, err := liveRecords(ctx, log, 1)
			require.NoError(t, err)
			outcomes = append(outcomes, live)
		}
		require.Equal(t, before, outcomes[0])
		require.Contains(t, [][]record{before, after}, outcomes[1])
		require.Equal(t, after, outcomes[2])

		tail, err := log.Tail(ctx, wpd.Linearizable())
		require.NoError(t, err)
		for lsn := wpd.LSN(2); lsn < tail; lsn++ {
			require.NoError(t, writer.Trim(ctx, lsn))
			_, err := liveRecords(ctx, log, 1)
			require.ErrorAs(t, err, new(*wpd.TrimmedError))
			live, err := liveRecords(ctx, log, lsn)
			require.NoError(t, err)
			require.Equal(t, after[1:], live, "from LSN %d", lsn)
		}
	})
}

// stepped calls step before and after each call of a forkingStore that changes or decides something.
// The append of the pointer lies between two of those.
type stepped struct {
	*client.Service
	step func()
}

func (s stepped) Fork(ctx context.Context, r api.ForkRequest) (api.LogInfo, error) {
	s.step()
	defer s.step()
	return s.Service.Fork(ctx, r)
}

func (s stepped) OpenProducer(ctx context.Context, r api.OpenRequest) (api.Opened, error) {
	s.step()
	defer s.step()
	return s.Service.OpenProducer(ctx, r)
}

func (s stepped) List(ctx context.Context, r logservice.Listing) ([]api.LogInfo, error) {
	s.step()
	return s.Service.List(ctx, r)
}

func (s stepped) CheckFences(ctx context.Context, claims []logservice.Claim, confirm bool) (logservice.ClaimResults, error) {
	s.step()
	return s.Service.CheckFences(ctx, claims, confirm)
}

func (s stepped) Delete(ctx context.Context, r logservice.Delete) error {
	s.step()
	defer s.step()
	return s.Service.Delete(ctx, r)
}

func (s *forkingStore) contents(t *testing.T) string {
	var all []string
	for e, err := range s.log.Read(t.Context(), wpd.Earliest, wpd.Linearizable()) {
		require.NoError(t, err)
		all = append(all, string(e.Data))
	}
	return strings.Join(all, " ")
}

// A program starts on "a b c", and drops "b c". At each step it dies, or pauses while a successor drops and appends.
func TestDropASuffixWithAFork(t *testing.T) {
	for _, x := range []struct {
		fault string
		term  uint64 // of the program. Its successor has twice that
	}{{"crash", 0}, {"pause", 0}, {"pause", 5}} {
		t.Run(fmt.Sprint(x.fault, " at term ", x.term), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := testcluster.New(t, 1)
				found := map[string]bool{}
				for at := 1; ; at++ {
					state, struck := dropSuffixWithFault(t, c, x.fault, x.term, at)
					if !struck {
						break
					}
					found[state] = true
				}
				require.Equal(t, map[string]bool{"a b c": true, "a": true}, found)
			})
		})
	}
}

// dropSuffixWithFault returns what the successor has found, and whether the program had so many steps.
func dropSuffixWithFault(t *testing.T, c *testcluster.Cluster, fault string, term uint64, at int) (found string, struck bool) {
	ctx := t.Context()
	name := fault + strings.Repeat("x", at)
	start := func(term uint64) *forkingStore {
		s := &forkingStore{client: c.Client(), name: name, term: term}
		require.NoError(t, s.open(ctx))
		return s
	}
	_, err := start(term).writer.AppendBatch(ctx, []wpd.Entry{{Data: []byte("a")}, {Data: []byte("b")}, {Data: []byte("c")}})
	require.NoError(t, err)

	steps := 0
	reached, resume, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
	service, err := client.Dial(ctx, client.Config{Addrs: []string{c.Node(0).Addr()}, Dialer: c.Net.Host("program").Dial})
	require.NoError(t, err)
	program := &forkingStore{name: name, term: term, client: wpd.NewClient(stepped{service, func() {
		if steps++; steps != at {
			return
		}
		close(reached)
		<-resume
		if fault == "crash" {
			runtime.Goexit()
		}
	}}, service.Close)}
	defer program.client.Close()
	var failure error
	go func() {
		defer close(ended)
		if failure = program.open(ctx); failure == nil {
			failure = program.dropFrom(ctx, 2)
		}
	}()
	select {
	case <-reached:
	case <-ended:
		require.NoError(t, failure)
		require.Equal(t, "a", start(2*term).contents(t))
		return "", false
	}

	successor := start(2 * term)
	found = successor.contents(t)
	require.NoError(t, successor.dropFrom(ctx, 2))
	_, err = successor.writer.Append(ctx, []byte("x"))
	require.NoError(t, err)
	close(resume)
	<-ended

	if term > 0 {
		require.NoError(t, successor.writer.Confirm(ctx), "step %d: the program has fenced its successor", at)
		_, err := successor.log.Writer(ctx, wpd.ExclusiveAt64(term))
		require.ErrorAs(t, err, new(*wpd.FencedError), "step %d: the fork lacks the term", at)
	}
	want := "a x"
	if fault == "pause" && term == 0 && at == 1 { // it had not begun, so it is the successor's successor
		want = "a"
	}
	require.Equal(t, want, start(2*term).contents(t), "step %d", at)
	logs := 0
	for _, err := range c.Client().Logs(ctx, name+"/") {
		require.NoError(t, err)
		logs++
	}
	require.Equal(t, 1, logs, "step %d", at)
	return found, true
}

func TestDropASuffixOfAHeldLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s := &forkingStore{client: testcluster.New(t, 1).Client(), name: "raft"}
		require.NoError(t, s.open(ctx))
		held := s.log
		_, err := held.Hold(ctx, "audit", 1)
		require.NoError(t, err)
		require.NoError(t, s.dropFrom(ctx, 1))
		require.NoError(t, s.open(ctx))
		_, err = held.Info(ctx)
		require.NoError(t, err)
	})
}

func TestDropASuffixDeletesOnlyItsOwnLogs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 1).Client()
		neighbours := []string{"raft/first-copy", "raft/fork-notes", "raft/snapshots"}
		for _, name := range neighbours {
			_, err := c.Create(ctx, name, wpd.LogConfig{})
			require.NoError(t, err)
		}
		nested := &forkingStore{client: c, name: "raft/2"}
		outer := &forkingStore{client: c, name: "raft"}
		for _, s := range []*forkingStore{nested, outer} {
			require.NoError(t, s.open(ctx))
			require.NoError(t, s.dropFrom(ctx, 1))
			require.NoError(t, s.dropFrom(ctx, 1))
		}
		var left []string
		for info, err := range c.Logs(ctx, "raft/") {
			require.NoError(t, err)
			left = append(left, info.Name)
		}
		require.ElementsMatch(t, append(neighbours, nested.name, nested.log.Name(), outer.log.Name()), left)
	})
}
