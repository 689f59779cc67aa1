package mirrorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/topics"
)

const (
	// memoryBytes is what a mirror stays within, unless it also runs a node.
	memoryBytes = 384 << 20
	// progressEvery and logEvery are how often the progress is shown at a terminal, and logged by a follower elsewhere.
	progressEvery = 500 * time.Millisecond
	logEvery      = time.Minute
)

// copyFlags are those of both commands that copy.
type copyFlags struct {
	source *sourceFlags
	groups bool
	config mirror.Config
}

func addCopyFlags(cmd *cobra.Command) *copyFlags {
	f := &copyFlags{source: addSourceFlags(cmd)}
	connect.AddFlags(cmd)
	cmd.Flags().BoolVar(&f.groups, "groups", true, "copy the offsets of consumer groups")
	cmd.Flags().BoolVar(&f.config.AcceptMissedDeletions, "accept-missed-deletions", false,
		"go on with a compacted topic whose tombstones may have expired before they were copied")
	return f
}

// withMirror connects to wpd, and calls run with a mirror whose progress it shows.
func (f *copyFlags) withMirror(cmd *cobra.Command, run func(context.Context, *mirror.Mirror) error) (err error) {
	c := f.config
	if c.Source, c.Topics, err = f.source.parse(cmd); err != nil {
		return err
	}
	c.NoGroups = !f.groups
	c.Logger = newLogger(cmd, c.Follow)
	target, err := connect.TargetOf(cmd)
	if err != nil {
		return err
	}
	if target.Bucket == "" {
		memory.PrepareClient(memoryBytes)
	}
	connected := false
	work := func(ctx context.Context, own *wpd.Client, admin *client.Admin) error {
		connected = true
		c.Client, c.Admin = own, admin
		m, err := mirror.New(c)
		if err != nil {
			return err
		}
		defer m.Close()
		return run(ctx, m)
	}
	waiting, cancel := target.Context(cmd.Context())
	defer cancel()
	for warned := false; ; warned = true {
		err := connect.WithClientAndAdmin(cmd, work)
		waits := c.Follow && target.Bucket == "" && retries.Outage.Retries(err)
		if connected || !waits {
			return err
		}
		if !warned {
			c.Logger.Warn("cannot reach wpd; trying again", "err", err)
		}
		ended := retries.Outage.Sleep(waiting, 0)
		switch {
		case cmd.Context().Err() != nil: // a signal is how a follower ends
			return nil
		case ended != nil:
			return err
		}
	}
}

// newLogger gives a follower without a terminal the log of a service.
func newLogger(cmd *cobra.Command, follow bool) *slog.Logger {
	switch stderr := cmd.ErrOrStderr(); {
	case !follow || output.IsTerminal(stderr):
		return output.Warnings(stderr)
	case output.WantsObjects(cmd):
		return slog.New(slog.NewJSONHandler(stderr, nil))
	default:
		return slog.New(slog.NewTextHandler(stderr, nil))
	}
}

// addRun makes the parent command the one that copies.
func addRun(cmd *cobra.Command) {
	flags := addCopyFlags(cmd)
	f := cmd.Flags()
	f.BoolVar(&flags.config.Follow, "follow", false, "go on after catching up, also with new topics and partitions")
	settings := f.StringArray("config", nil, "a setting of the copies as `KEY=VALUE`, in place of the source's, also in later runs; may be repeated")
	f.StringArrayVar(&flags.config.DeleteSettings, "delete-config", nil, "take back the --config of the setting `KEY`, so that it follows the source again; may be repeated")
	listen := f.String("metrics-listen", "", "serve Prometheus metrics at /metrics on this `address`, without TLS or tokens")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if cmd.Flags().NFlag() == 0 {
			return cmd.Help()
		}
		if flags.config.Settings, err = parseSettings(*settings, flags.config.DeleteSettings...); err != nil {
			return exit.UsageError(cmd, err)
		}
		return flags.withMirror(cmd, func(ctx context.Context, m *mirror.Mirror) error {
			follow := flags.config.Follow
			if *listen != "" {
				stop, err := telemetry.ServeMetrics(*listen, newLogger(cmd, follow), m)
				if err != nil {
					return exit.UsageError(cmd, fmt.Errorf("--metrics-listen: %w", err))
				}
				defer stop()
			}
			return run(ctx, cmd, m, follow)
		})
	}
}

func parseSettings(pairs []string, deleted ...string) (topics.Values, error) {
	values := make(topics.Values)
	for _, pair := range pairs {
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return nil, fmt.Errorf("--config %.100q: want KEY=VALUE", pair)
		}
		if err := values.Set(name, value); err != nil {
			return nil, fmt.Errorf("--config: %w", err)
		}
	}
	for _, name := range deleted {
		if _, err := topics.SettingNamed(name); err != nil {
			return nil, fmt.Errorf("--delete-config: %w", err)
		}
		if _, given := values[name]; given {
			return nil, fmt.Errorf("--config and --delete-config both change %s; give it once", name)
		}
	}
	return values, nil
}

func run(ctx context.Context, cmd *cobra.Command, m *mirror.Mirror, follow bool) error {
	stop := showProgress(cmd, m, follow)
	err := m.Run(ctx)
	stop()
	s := m.Status()
	if len(s.Topics) == 0 && err != nil && cmd.Context().Err() == nil {
		return explain(err)
	}
	printErr := output.Result(cmd, s, func(w io.Writer, ink output.Ink) error { return printStatus(w, ink, s) })
	switch {
	case follow && cmd.Context().Err() != nil: // a signal is how a follower ends, and the next one goes on with all but stopped topics
		s.Topics = slices.DeleteFunc(s.Topics, func(t mirror.TopicStatus) bool { return t.State != mirror.Stopped })
		err = shortfall(s, follow)
	case err != nil:
		err = explainPartial(err)
	default:
		err = shortfall(s, follow)
	}
	return errors.Join(err, printErr)
}

func showProgress(cmd *cobra.Command, m *mirror.Mirror, follow bool) (stop func()) {
	line := output.NewProgress(cmd)
	logger := newLogger(cmd, follow)
	every := logEvery
	if output.IsTerminal(cmd.ErrOrStderr()) {
		every = progressEvery
	}
	done := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		defer line.Clear()
		var before totals
		for {
			select {
			case <-time.After(every):
			case <-done:
				return
			}
			now := totalsOf(m.Status())
			rate := int64(output.PerSecond(float64(max(now.bytes-before.bytes, 0)), every))
			before = now
			line.Say("copied %s, %s/s; lag %s", output.Records(uint64(now.records)), output.Size(rate), output.Count(now.lag))
			logger.Info("progress", "records", now.records, "bytes_per_second", rate, "lag", now.lag, "lag_seconds", output.Round(now.lagSeconds), "topics_not_copied", now.troubled)
		}
	})
	return func() {
		close(done)
		running.Wait()
	}
}

// totals sums up the topics of a status.
type totals struct {
	records, bytes, lag int64
	lagSeconds          float64
	troubled            int
}

func totalsOf(s mirror.Status) (sum totals) {
	for _, t := range s.Topics {
		sum.records += t.Records
		sum.bytes += t.Bytes
		sum.lag += t.Lag
		sum.lagSeconds = max(sum.lagSeconds, t.LagSeconds)
		if t.Err != nil {
			sum.troubled++
		}
	}
	return sum
}
