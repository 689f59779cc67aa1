package compat_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// eachStatelessData runs a test on a copy of the stateless bucket of each release that has one.
func eachStatelessData(t *testing.T, test func(t *testing.T, r compat.Release, data compat.Data)) {
	t.Parallel()
	for _, r := range compat.Releases() {
		if r.Level(t) >= 6 {
			t.Run(r.Name(), func(t *testing.T) { test(t, r, r.StatelessData(t)) })
		}
	}
}

// TestStoredStateless reads the released bucket at a read-only instance. That runs on while a stateless
// node goes on writing, collects, and raises the feature level. A further start then finds it all.
func TestStoredStateless(t *testing.T) {
	eachStatelessData(t, func(t *testing.T, _ compat.Release, data compat.Data) {
		verify(t, data.Bucket)
		reader := serveReadOnly(t, data).dial(t)
		requireLogs(t, reader, withDurability(data.Logs, wpd.DurabilityBucket))
		requireTrash(t, reader, data.Trash)
		_, err := reader.Create(t.Context(), "new", wpd.LogConfig{})
		require.ErrorIs(t, err, wpd.ErrReadOnly)

		s := serve(t, data)
		useData(t, s, data)
		requireTokens(t, s.dial(t), data.Tokens)
		continueLevel6(t, s, &data)
		if data.Level >= 7 {
			continueLevel7(t, s, data)
		}
		s.wpd(t, "gc", "run", "--wait", "--keep-trash=false")
		upgrade(t, s, data)
		s.wpd(t, "gc", "run", "--wait", "--keep-trash=false")
		s.stop()

		s = serve(t, data)
		useData(t, s, data)
		requireLogs(t, reader, withDurability(data.Logs, wpd.DurabilityJournal))
		s.stop()
		requireLogs(t, reader, withDurability(data.Logs, wpd.DurabilityBucket))
		verify(t, data.Bucket)
	})
}

// withDurability selects logs. A read-only instance can read a journal log to its end only while a writer uploads it.
func withDurability(logs []compat.Log, d wpd.Durability) []compat.Log {
	return slices.DeleteFunc(slices.Clone(logs), func(l compat.Log) bool { return l.Config.Durability != d })
}

// requireLogs checks the logs side by side, so that their reads share the proofs that a read-only instance is current.
func requireLogs(t *testing.T, client *wpd.Client, logs []compat.Log) {
	t.Helper()
	var all sync.WaitGroup
	for i := range logs {
		all.Go(func() {
			t.Run(logs[i].Name, func(t *testing.T) {
				log, err := client.Log(t.Context(), logs[i].Name)
				require.NoError(t, err)
				requireLog(t, log, &logs[i])
			})
		})
	}
	all.Wait()
}

// TestReleasedInstanceAfterAnUpgrade checks the way back, which ends when the feature level rises.
func TestReleasedInstanceAfterAnUpgrade(t *testing.T) {
	testenv.FullOnly(t, "builds the released commits from git history")
	eachStatelessData(t, func(t *testing.T, r compat.Release, data compat.Data) {
		s := serve(t, data)
		useData(t, s, data)
		args := append(serveArgs("127.0.0.1:0", data), "--stateless")
		level := fsm.LevelServed
		if data.Level >= fsm.LevelServed {
			s.stop()
			released := startSingle(t, r.Binary(t), true, args)
			requireLogs(t, released.dial(t), data.Logs)
			released.stop()
			if data.Level == fsm.FeatureLevel { // there is no higher level yet
				return
			}
			s = serve(t, data)
			upgrade(t, s, data)
			level = fsm.FeatureLevel
		}

		cmd := command(r.Binary(t), nil, args...)
		stdin, err := cmd.StdinPipe()
		require.NoError(t, err)
		limit := time.AfterFunc(time.Minute, func() {
			_ = stdin.Close() // it ends an instance that has started, which fails the test
		})
		defer limit.Stop()
		said, err := cmd.CombinedOutput()
		require.Error(t, err, "%s", said)
		require.Regexp(t, fmt.Sprintf(`(version|level) %d\b`, level), string(said))
		useData(t, s, data) // the refused start has not taken the bucket
	})
}
