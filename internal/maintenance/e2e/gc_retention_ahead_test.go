package e2e

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/offline"
)

const year = 365 * 24 * time.Hour

// clocks returns a function that runs one life of the same node. Each life has a bubble of its
// own, so its clock can begin at any offset from the same moment.
func clocks(t *testing.T) func(offset time.Duration, life func(w *retentionWorld)) {
	mem, dir := blobtest.NewMem(), filepath.Join(t.TempDir(), "node")
	return func(offset time.Duration, life func(w *retentionWorld)) {
		bubble.Test(t, func(t *testing.T) {
			time.Sleep(2*year + offset)
			w := &retentionWorld{t: t, mem: mem, world: &testcluster.World{Raw: mem, Dir: dir, Config: node.Config{
				Log: wal.Settings{CacheBytes: -1, ScrubBytesPerSec: -1}, GC: node.GCConfig{Interval: manual},
			}}}
			w.start()
			defer func() { require.NoError(t, w.Stop()) }()
			life(w)
		})
	}
}

func TestEntriesExpireOnTimeAfterAClockWasAhead(t *testing.T) {
	// With the long limit, compaction packs most entries, and they expire with the next fragment.
	for name, age := range map[string]time.Duration{"short": time.Hour, "long": 30 * 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			at := clocks(t)
			var wrong time.Time
			at(year, func(w *retentionWorld) {
				log := create(w.t, w.Client(), "a", wpd.LogConfig{RetentionAge: age})
				for range 5 {
					wrong = write(w.t, log, 1, 10).Time
				}
			})
			for _, offset := range []time.Duration{0, age / 2} {
				at(offset, func(w *retentionWorld) {
					for range 10 {
						require.Equal(w.t, wrong, write(w.t, w.log("a"), 1, 10).Time, "times never decrease")
					}
					write(w.t, create(w.t, w.Client(), fmt.Sprint("right", offset), wpd.LogConfig{}), 1, 10)
					status, err := w.Node.Status(w.t.Context())
					require.NoError(w.t, err)
					require.Len(w.t, status.GetLogsAhead(), 1)
					require.Equal(w.t, "a", status.GetLogsAhead()[0].GetLog())
					require.Equal(w.t, wrong.UnixMicro(), status.GetLogsAhead()[0].GetTimeMicros())
					w.cycle()
					requireFirst(w.t, w.log("a"), 1)
				})
			}
			at(age-time.Minute, func(w *retentionWorld) {
				w.cycle()
				requireFirst(w.t, w.log("a"), 1)
				rows, err := w.Node.Logs().Rows(w.t.Context(), w.log("a").ID(), 6, 1)
				require.NoError(w.t, err)
				require.Equal(w.t, name == "short", rows[0].Job.IsZero(), "whether the entry is still in its fragment")
				time.Sleep(2 * time.Minute)
				w.cycle()
				requireFirst(w.t, w.log("a"), 16)
			})
			at(age*3/2-time.Minute, func(w *retentionWorld) {
				w.cycle()
				requireFirst(w.t, w.log("a"), 16)
				time.Sleep(2 * time.Minute)
				w.cycle()
				requireFirst(w.t, w.log("a"), 26)
				r, err := offline.Verify(w.t.Context(), blobstore.New(w.mem, blobstore.Options{}), offline.VerifyOptions{})
				require.NoError(w.t, err)
				require.True(w.t, r.OK(), "%v", r.Problems)
			})
		})
	}
}

func TestAClockThatWasBehindExpiresNothingEarly(t *testing.T) {
	at := clocks(t)
	at(0, func(w *retentionWorld) {
		write(w.t, create(w.t, w.Client(), "a", wpd.LogConfig{RetentionAge: time.Hour}), 1, 10)
	})
	at(-year, func(w *retentionWorld) {
		write(w.t, w.log("a"), 1, 10)
		w.cycle()
	})
	at(time.Minute, func(w *retentionWorld) {
		w.cycle()
		requireFirst(w.t, w.log("a"), 1)
	})
}
