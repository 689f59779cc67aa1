package faults

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/testcluster/crash"
	"github.com/wpd-io/wpd/testcluster/figures"
)

// commands is how many are in the raft log before a life in which raft makes a
// snapshot and cuts the log: it keeps 10,240 of them.
const commands = 10_400

// TestSnapshots takes the power away while raft makes a snapshot of the metadata
// and cuts its log, and after that.
func TestSnapshots(t *testing.T) {
	s := seed(t)
	dir := t.TempDir()
	bubble.Test(t, func(t *testing.T) { require.NoError(t, fillRaftLog(t.Context(), dir)) })
	t.Setenv(restEnv, "30s") // raft looks every 10 to 20 s whether it is time
	r := record(t, dir, s, 1, nil, 0)
	first := slices.IndexFunc(r.Ops, func(op crash.Op) bool { return op.Kind == crash.Link && strings.HasSuffix(op.Name, ".tmp") })
	require.Positive(t, first, "there was no snapshot")
	for _, p := range points(r.Recording, first, figures.Scale(8, 100), s) {
		t.Run(p.String(), func(t *testing.T) {
			t.Parallel()
			if err := p.try(t, r.Recording, t.TempDir()); err != nil {
				t.Fatalf("%v\n%s", err, r.tell(p))
			}
		})
	}
}

// fillRaftLog gives a new node many commands to remember.
func fillRaftLog(ctx context.Context, dir string) error {
	w, closeWorld, err := worldIn(dir)
	if err != nil {
		return err
	}
	defer closeWorld() //nolint:errcheck // the node is closed by then
	w.Config.NoSync = true
	p, err := w.Start(ctx)
	if err != nil {
		return err
	}
	const logs = 100 // so many commands come at a time
	var all errgroup.Group
	for k := range logs {
		all.Go(func() error {
			log, err := p.Client().Create(ctx, fmt.Sprintf("full-%d", k), wpd.LogConfig{})
			for i := uint32(1); err == nil && i <= commands/logs; i++ {
				err = log.Configure(ctx, func(c *wpd.LogConfig) { c.EntryBytesMax = 1000 + i })
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	return p.Stop()
}
