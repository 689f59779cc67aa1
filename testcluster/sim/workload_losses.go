package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

const (
	// silenceSpan bounds how long a read at a read-only instance may give neither entries nor an error.
	silenceSpan = time.Minute
	// objectsBehindLoss is how many later objects a lost one has at least. Nothing can tell the loss of the last ones.
	objectsBehindLoss = 2

	fragmentsLost = "fragments lost under a read-only instance" // keys of Result.Space
	recordsLost   = "records lost under a read-only instance"
	readsAtLoss   = "reads that failed at a lost object"
)

// lostObjects loses a fragment or a record of the metadata that a read-only instance has yet to read. A read there
// that promises to be current must give everything or an error: never less, and never silence.
var lostObjects = workload{
	name: "lost-objects", rounds: 5, shows: []string{fragmentsLost, recordsLost, readsAtLoss},
	configure: func(w *world, c *node.Config) {
		c.GC.Interval = -1
		if w.seed%4 != 0 { // otherwise the indexes of cuts name most fragments
			c.Log.CutFragments = 0
		}
	},
	withSite: func(s *site) round {
		s.losesObjects.Store(true)
		return (&losses{site: s, follower: s.Node(s.Add())}).round
	},
}

type losses struct {
	*site
	follower *testcluster.Node
	rounds   int
}

// written is what the logs of a round must hold, by name.
type written map[string][]string

func (l *losses) round(ctx context.Context, rnd *rand.Rand) error {
	l.rounds++
	logName := fmt.Sprint("followed-", l.rounds)
	want := make(written)
	if err := l.write(ctx, want, logName, 1+rnd.IntN(5)); err != nil {
		return err
	}
	if err := l.readWhole(ctx, logName, want[logName]); err != nil {
		return fmt.Errorf("before the loss: %w", err)
	}

	prefix, kind := fragment.ChainsPrefix(), fragmentsLost
	if rnd.IntN(3) == 0 {
		prefix, kind = metalog.Prefix, recordsLost
	}
	l.Net.Pause(l.follower.Name)
	known := l.bucket.Keys(prefix)
	for i := range objectsBehindLoss + 1 + rnd.IntN(8) {
		if kind == recordsLost {
			logName = fmt.Sprintf("followed-%d-%d", l.rounds, i)
		}
		if err := l.write(ctx, want, logName, 1+rnd.IntN(2)); err != nil {
			return err
		}
	}
	unread := slices.DeleteFunc(l.bucket.Keys(prefix), func(key string) bool { return slices.Contains(known, key) })
	key := oneOf(rnd, unread[:len(unread)-objectsBehindLoss]...)
	body, _ := l.bucket.Object(key)
	if l.bucket.Lose(key) {
		l.did(kind, 1)
	}
	l.logf("%s is lost, of %d unread objects up to %s", key, len(unread), unread[len(unread)-1])
	l.Net.Resume(l.follower.Name)

	sleepUpTo(ctx, rnd, 3*time.Second)
	l.checkLinearizable(ctx, key, logName, want[logName])
	if kind == fragmentsLost {
		l.checkFollower(ctx, key, logName, want[logName])
	}

	// An operator puts the object back, and restarts the instance.
	l.bucket.Put(key, body)
	l.follower.Kill()
	if err := l.follower.Start(ctx); err != nil {
		return err
	}
	return l.readWhole(ctx, logName, want[logName])
}

// write appends entries one after another, so that each has a fragment of its own.
func (l *losses) write(ctx context.Context, want written, logName string, entries int) error {
	log, err := l.client.CreateOrOpen(ctx, logName, wpd.LogConfig{})
	if err != nil {
		return err
	}
	out, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	for range entries {
		data := fmt.Sprint(len(want[logName]))
		if _, err := out.Append(ctx, []byte(data)); err != nil {
			return errors.Join(err, out.Close())
		}
		want[logName] = append(want[logName], data)
	}
	return out.Close()
}

func (l *losses) read(ctx context.Context, logName string, options ...wpd.ReadOption) ([]string, error) {
	log, err := l.follower.Client().Log(ctx, logName)
	if err != nil {
		return nil, err
	}
	return readData(ctx, log, wpd.Earliest, options...)
}

func (l *losses) readWhole(ctx context.Context, logName string, want []string) error {
	got, err := l.read(ctx, logName, wpd.Linearizable())
	if err == nil && !slices.Equal(got, want) {
		err = fmt.Errorf("log %s has the entries %v, want %v", logName, got, want)
	}
	return err
}

func (l *losses) checkLinearizable(ctx context.Context, lost, logName string, want []string) {
	l.checkRead(ctx, "a linearizable read without "+lost, logName, want, wpd.Linearizable())
}

func (l *losses) checkFollower(ctx context.Context, lost, logName string, want []string) {
	l.checkRead(ctx, "a follower with MaxLag without "+lost, logName, want, wpd.Follow(), wpd.MaxLag(2*time.Second), wpd.Limit(uint64(len(want))))
}

func (l *losses) checkRead(ctx context.Context, what, logName string, want []string, options ...wpd.ReadOption) {
	ctx, cancel := context.WithTimeout(ctx, silenceSpan)
	defer cancel()
	got, err := l.read(ctx, logName, options...)
	l.logf("%s: %d of %d entries: %.300v", what, len(got), len(want), err)
	isPrefix := len(got) <= len(want) && slices.Equal(got, want[:len(got)])
	switch {
	case !isPrefix, err == nil && len(got) < len(want):
		l.Errorf("%s gave %v, want %v or an error", what, got, want)
	case ctx.Err() != nil:
		l.Errorf("%s gave %d of %d entries, and then nothing for %v", what, len(got), len(want), silenceSpan)
	case errors.Is(err, wpd.ErrNotFound):
		l.Errorf("%s says that log %s does not exist: %v", what, logName, err)
	case err != nil:
		l.did(readsAtLoss, 1)
	}
}
