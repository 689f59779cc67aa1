package adopt

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

const hour = fragment.Micros(time.Hour / time.Microsecond)

// Without the pause, a cluster that is recovered from an old backup would trim what it has just recovered.
func TestPausesRetention(t *testing.T) {
	for name, c := range map[string]struct {
		age       time.Duration // of the entries
		requested bool
		expired   []string
		paused    bool
	}{
		"nothing has expired":  {age: 59 * time.Minute},
		"on request":           {age: 59 * time.Minute, requested: true, paused: true},
		"entries have expired": {age: 61 * time.Minute, expired: []string{"aged"}, paused: true},
		"a stream has expired": {age: 2 * time.Hour, expired: []string{"aged", "stream"}, paused: true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				configs := map[string]fsm.LogConfig{
					"aged":      {RetentionAge: hour},
					"sized":     {RetentionBytes: 1 << 30},
					"compacted": {Compaction: fragment.Compaction{Enabled: true}},
					"stream":    {Attributes: streams.Attributes{TTL: new(int64(90 * 60))}.String()},
					"unlimited": {},
				}
				e := w.openChain("n1")
				ids := make(map[string]fragment.LogID)
				for name, config := range configs {
					ids[name] = w.create(name, config)
				}
				time.Sleep(5 * time.Hour) // the age of the logs does not count
				for _, id := range ids {
					w.attach(id, e, 1)
				}
				w.save()
				time.Sleep(c.age)

				in := w.input()
				in.PauseRetention = c.requested
				r := w.run(in)
				require.Equal(t, c.expired, r.Expired)
				var held uint64
				for name := range configs {
					var want []api.Hold
					if c.paused && name != "unlimited" {
						want = []api.Hold{{Name: api.RecoveryHold, From: 1}}
						held++
					}
					require.Equal(t, want, r.log(name).Holds, name)
				}
				require.Equal(t, held, r.RetentionPaused)
			})
		})
	}
}
