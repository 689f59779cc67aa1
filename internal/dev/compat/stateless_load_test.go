package compat_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// TestStatelessUpgradeUnderLoad replaces a released instance while clients append and follow. Each version takes
// over from a killed and from a running instance of the other. The feature level then rises under the same load.
func TestStatelessUpgradeUnderLoad(t *testing.T) {
	testenv.FullOnly(t, "builds the released commits from git history")
	eachStatelessData(t, func(t *testing.T, r compat.Release, data compat.Data) {
		released, present := r.Binary(t), current(t)
		port, err := devcluster.FreePorts(2)
		require.NoError(t, err)
		addrs := []string{fmt.Sprintf("127.0.0.1:%d", port), fmt.Sprintf("127.0.0.1:%d", port+1)}
		starts := 0
		start := func(binary string) server {
			starts++
			return startSingle(t, binary, true, append(serveArgs("127.0.0.1:0", data), "--stateless", "--listen", addrs[starts%2]))
		}
		s := start(released)
		client := server{grpc: strings.Join(addrs, ",")}.dial(t)
		load := startLoad(t, client)
		load.awaitProgress(t)

		replace := func(binary string, overlap bool) {
			old := s
			if !overlap {
				old.stop()
			}
			s = start(binary)
			load.awaitProgress(t)
			old.stop()
		}
		replace(present, true)
		if data.Level >= fsm.LevelServed { // a migration leaves no way back
			replace(released, true)
			replace(present, false)
			replace(released, false)
			replace(present, false)
		}
		upgrade(t, s, data)
		load.awaitProgress(t)
		s.wpd(t, "gc", "run", "--wait")
		replace(present, false)

		load.stop(t)
		requireLogs(t, client, data.Logs)
		s.stop()
		verify(t, data.Bucket)
	})
}

// load has a Writer and a follower for each of its logs. Each entry is its own LSN.
type load struct {
	logs     []*loadedLog
	clients  *errgroup.Group
	failed   context.Context
	stopping atomic.Bool
}

type loadedLog struct {
	*wpd.Log
	followed atomic.Uint64 // the LSN that the follower has
	last     wpd.LSN       // set when the Writer has stopped
}

const loadEnd = "end"

func startLoad(t *testing.T, client *wpd.Client) *load {
	t.Helper()
	l := new(load)
	l.clients, l.failed = errgroup.WithContext(t.Context())
	for i, options := range [][]wpd.WriterOption{nil, {wpd.ProducerID("named"), wpd.StopOnError()}, {wpd.Exclusive()}} {
		log, err := client.Create(t.Context(), fmt.Sprint("load-", i), wpd.LogConfig{})
		require.NoError(t, err)
		w, err := log.Writer(t.Context(), options...)
		require.NoError(t, err)
		loaded := &loadedLog{Log: log}
		l.logs = append(l.logs, loaded)
		l.clients.Go(func() error { return loaded.write(l.failed, w, &l.stopping) })
		l.clients.Go(func() error { return loaded.read(l.failed, wpd.Follow()) })
	}
	return l
}

// write keeps ten entries in flight.
func (l *loadedLog) write(ctx context.Context, w *wpd.Writer, stopping *atomic.Bool) error {
	var pending []*wpd.Pending
	for next := 1; !stopping.Load(); next++ {
		pending = append(pending, w.AppendAsync(ctx, wpd.Entry{Data: fmt.Append(nil, next)}))
		if len(pending) < 10 {
			continue
		}
		lsn, err := pending[0].Wait(ctx)
		if err != nil {
			return fmt.Errorf("append to %s: %w", l.Name(), err)
		}
		if want := wpd.LSN(next - 9); lsn != want {
			return fmt.Errorf("entry %d of %s is at LSN %d", want, l.Name(), lsn)
		}
		pending = pending[1:]
	}
	var err error
	l.last, err = w.Append(ctx, []byte(loadEnd))
	return errors.Join(err, w.Close())
}

// read checks the log from its start to the entry loadEnd.
func (l *loadedLog) read(ctx context.Context, options ...wpd.ReadOption) error {
	next := wpd.LSN(1)
	for e, err := range l.Read(ctx, wpd.Earliest, options...) {
		if err != nil {
			return fmt.Errorf("read %s: %w", l.Name(), err)
		}
		l.followed.Store(uint64(next))
		if e.LSN == next && string(e.Data) == loadEnd {
			return nil
		}
		if e.LSN != next || string(e.Data) != fmt.Sprint(uint64(next)) {
			return fmt.Errorf("%s has %q at LSN %d, want entry %d", l.Name(), e.Data, e.LSN, next)
		}
		next++
	}
	return fmt.Errorf("%s ends before LSN %d", l.Name(), next)
}

// awaitProgress waits until each log has entries that were appended after the call.
func (l *load) awaitProgress(t *testing.T) {
	t.Helper()
	for _, log := range l.logs {
		tail, err := log.Tail(t.Context())
		require.NoError(t, err)
		progressed := func() bool { return l.failed.Err() != nil || log.followed.Load() > uint64(tail)+100 }
		require.Eventually(t, progressed, time.Minute, 10*time.Millisecond, log.Name())
		require.NoError(t, context.Cause(l.failed))
	}
}

// stop ends the clients, and reads each log again.
func (l *load) stop(t *testing.T) {
	t.Helper()
	l.stopping.Store(true)
	require.NoError(t, l.clients.Wait())
	for _, log := range l.logs {
		require.NoError(t, log.read(t.Context()))
		require.EqualValues(t, log.last, log.followed.Load())
	}
}
