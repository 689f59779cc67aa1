package e2e

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
)

// The markers of a commit reach the partitions at different times, and after its acknowledgement.
func TestTrashSplitsNoTransaction(t *testing.T) {
	t.Parallel()
	for name, mistake := range map[string]func(*world) error{
		"deletion": func(w *world) error { return w.firstAdmin().DeleteTopic(w.Context(), "t", 0) },
		"retention": func(w *world) error {
			_, err := w.firstAdmin().ConfigureTopic(w.Context(), &logv1.ConfigureTopicRequest{Name: "t", Config: &logv1.LogConfig{RetentionBytes: new(uint64(1 << 30))}})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			links := testcluster.WithLinks(testcluster.Link{Delay: time.Millisecond}, testcluster.Link{Delay: 5 * time.Millisecond, Jitter: 40 * time.Millisecond})
			inWorld(t, 3, nil, func(w *world) {
				w.move(1, "t~0")
				w.move(2, "t~1")
				var acked sync.Map
				var stop atomic.Bool
				var writers sync.WaitGroup
				for id := range 6 {
					a := w.transfer(w.Client(), "")
					writers.Go(func() {
						for i := 0; !stop.Load(); i++ {
							value := fmt.Sprint(id, "/", i)
							a.Parts[0].Entries = []wpd.Entry{{Data: []byte(value)}}
							a.Parts[1].Entries = a.Parts[0].Entries
							if _, err := w.Client().AppendAtomic(w.Context(), a); err != nil {
								return
							}
							acked.Store(value, true)
						}
					})
				}
				time.Sleep(time.Second)
				var before []string
				for value := range acked.Range {
					before = append(before, value.(string))
				}
				require.NotEmpty(w, before)
				require.NoError(w, mistake(w))
				stop.Store(true)
				writers.Wait()

				must(w.Client().RestoreTrash(w.Context(), wpd.TrashRestore{Name: "t", As: "back"}))
				first := strings.Fields(w.committed("back~0"))
				require.ElementsMatch(w, first, strings.Fields(w.committed("back~1")))
				require.Subset(w, first, before)
			}, links)
		})
	}
}
