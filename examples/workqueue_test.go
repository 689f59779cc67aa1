package examples_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/examples/workqueue"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// Three workers share jobs, one of which always fails. The first worker is shut down midway.
func TestWorkQueue(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const logs, broken = 30, "0/1"
		n, err := node.Open(t.Context(), node.Config{Bucket: "mem://"})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, n.Close()) })
		client := n.Client()
		failed, err := client.Create(t.Context(), "failed-jobs", wpd.LogConfig{})
		require.NoError(t, err)
		want := map[string]int{}
		for i := range logs {
			var jobs []wpd.Entry
			for j := range 3 {
				task := fmt.Sprint(i, "/", j)
				jobs = append(jobs, wpd.Entry{Data: []byte(task)})
				want[task] = 1
			}
			_, err := client.AppendIf(t.Context(), fmt.Sprint("job/", i), wpd.Conditional{Entries: jobs, IfTail: 1, ID: "first", Create: &wpd.LogConfig{}})
			require.NoError(t, err)
		}
		want[broken] = 3

		var mu sync.Mutex
		attempts := map[string]int{}
		byWorker := map[int]int{}
		var workers sync.WaitGroup
		for worker, lifetime := range []time.Duration{1500 * time.Millisecond, time.Minute, time.Minute} {
			workers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), lifetime)
				defer cancel()
				assert.NoError(t, workqueue.Work(ctx, client, func(_ context.Context, task string) error {
					time.Sleep(time.Second)
					mu.Lock()
					defer mu.Unlock()
					attempts[task]++
					byWorker[worker]++
					if task == broken {
						return errors.New("failure")
					}
					return nil
				}))
			})
		}
		workers.Wait()
		require.Equal(t, want, attempts)
		require.Len(t, byWorker, 3)
		letter, err := failed.Get(t.Context(), 1)
		require.NoError(t, err)
		require.Equal(t, broken, string(letter.Data))
	})
}
