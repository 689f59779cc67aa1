package save

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// leader is the metadata of a leader whose every command is urgent.
type leader struct {
	t     *testing.T
	state *fsm.State
}

func (l leader) View(f func(*fsm.State))                { f(l.state) }
func (l leader) Confirm(context.Context) error          { return nil }
func (l leader) FreezeApplied() (*fsm.Frozen, error)    { return l.state.Freeze(), nil }
func (l leader) LastUrgent() uint64                     { return l.state.AppliedIndex() }
func (l leader) CheckIncarnation(context.Context) error { return nil }
func (l leader) Leads() bool                            { return true }

func (l leader) apply(c *fsmpb.Command) {
	r, err := l.state.Apply(l.state.AppliedIndex()+1, c)
	require.NoError(l.t, err)
	require.NoError(l.t, r.Err)
}

func TestJobPacesCheckpointsByTheirSize(t *testing.T) {
	const looks = 10
	for name, c := range map[string]struct {
		kibibytes, commandsPerLook, checkpoints int
	}{
		"small":                {kibibytes: 100, commandsPerLook: 1, checkpoints: looks},
		"large":                {kibibytes: 5 << 10, commandsPerLook: 1, checkpoints: jobBurst + 2},
		"large, many commands": {kibibytes: 5 << 10, commandsPerLook: 10_000, checkpoints: looks},
	} {
		bubble.Test(t, func(t *testing.T) {
			meta := leader{t: t, state: fsm.New()}
			meta.apply(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
			config := fsm.LogConfig{EntryBytesMax: 1, Attributes: strings.Repeat("a", 1<<10)}
			for i := range c.kibibytes {
				meta.apply(fsm.NewCreateLog(fmt.Sprint("log", i), config, 1))
			}
			faults := blobtest.NewFaults(blobtest.NewMem())
			manifests := faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: checkpoint.InterimPrefix + checkpoint.Prefix})
			saver := &Saver{Store: blobstore.New(faults, blobstore.Options{HedgePercent: -1}), Meta: meta, Logger: slog.New(slog.DiscardHandler)}
			job := saver.Job()
			look := func() {
				require.NoError(t, job.Wait(t.Context()))
				job.Round(t.Context())
				require.NoError(t, saver.Err())
			}
			for range looks {
				// Gaps in the index stand for the other commands.
				_, err := meta.state.Apply(meta.state.AppliedIndex()+uint64(c.commandsPerLook), fsm.NewBeginCollection())
				require.NoError(t, err)
				look()
			}
			require.Equal(t, c.checkpoints, manifests.Hits(), name)

			for range 10*time.Second/lookEvery + 1 { // the large metadata pause for 10 s
				look()
			}
			saved, _, err := checkpoint.Newest(t.Context(), checkpoint.Interim(saver.Store))
			require.NoError(t, err)
			require.Equal(t, meta.state.AppliedIndex(), saved.AppliedIndex(), name)
		})
	}
}

func TestPaceIsBounded(t *testing.T) {
	require.Equal(t, rate.Every(lookEvery), written{bytes: 1 << 20}.pace(jobBytesPerSec))
	require.Equal(t, rate.Every(pauseMax), written{bytes: 12 << 30}.pace(jobBytesPerSec))
}
