package subscriptioncmd

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// failingWorkers is a subscription in which a new entry gets stuck for each that is skipped. It lists two at a time.
type failingWorkers struct {
	logservice.Service

	mu    sync.Mutex
	stuck []wpd.LSN
}

func (*failingWorkers) Embedded() logservice.Embedded { return nil }

func (f *failingWorkers) Subscription(_ context.Context, ref api.SubscriptionRef) (api.Subscription, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	listed := []api.StuckEntry{{LSN: f.stuck[0]}, {LSN: f.stuck[1]}}
	return api.Subscription{Ref: ref, Stuck: uint64(len(f.stuck)), StuckEntries: listed}, nil
}

func (f *failingWorkers) SkipEntry(_ context.Context, _ api.SubscriptionRef, _ wpd.LogID, lsn wpd.LSN) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stuck = append(f.stuck, slices.Max(f.stuck)+1)
	f.stuck = slices.DeleteFunc(f.stuck, func(other wpd.LSN) bool { return other == lsn })
	return nil
}

func TestSkipAllEndsAtTheConfirmedNumber(t *testing.T) {
	cmd := &cobra.Command{}
	cmdline.AddYesFlag(cmd)
	require.NoError(t, cmd.Flags().Set("yes", "true"))
	service := &failingWorkers{stuck: []wpd.LSN{1, 2, 3, 4, 5}}
	s := &skipCommand{cmd: cmd}

	require.NoError(t, s.skipAll(t.Context(), target{client: wpd.NewClient(service)}))
	require.EqualValues(t, 5, s.skipped.Load())
	require.Equal(t, []wpd.LSN{6, 7, 8, 9, 10}, service.stuck)
}
