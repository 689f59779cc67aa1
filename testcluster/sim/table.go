package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster"
)

// The keys of Result.Space for compaction by key.
const (
	tableReplays   = "replays of a cleaned log"
	cleanedEntries = "entries removed by key"
)

const tablePause = 10 * time.Second // between two appends

const tableName = "table"

// compactedByKey reports whether a log of a run is.
func compactedByKey(name string) bool { return name == tableName }

// table uses a log that is compacted by key.
type table struct {
	testcluster.TableLoad
	w      *world
	client *wpd.Client
}

func newTable(w *world) *table {
	t := &table{w: w, client: w.Dial("table")}
	t.Name = tableName
	t.Seed = w.seed
	t.Quick = 55 * time.Second // two clocks can be two minutes apart
	t.Config.Compaction = wpd.Compaction{Enabled: true, TombstoneAge: 3 * time.Minute, MaxLag: 30 * time.Second}
	if w.seed/4%2 == 1 && w.hasJournals() {
		t.Config.Durability = wpd.DurabilityJournal
	}
	return t
}

// write creates the log, and appends until ctx ends.
func (t *table) write(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, tablePause) {
		err := t.Create(ctx, t.client)
		if err == nil {
			err = t.Write(ctx, t.client, tablePause)
		}
		if ctx.Err() == nil && !excused(err) {
			t.w.Errorf("write to log %s: %v", t.Name, err)
		}
	}
}

// replay reads the log until ctx ends: over the network, and within nodes that may be cut off.
func (t *table) replay(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, 2*readerPause) {
		client, through := t.client, "the network"
		n := t.w.pickReader(rnd)
		if up := n.Node(); up != nil && rnd.IntN(4) > 0 {
			client, through = up.Client(), n.Name
		}
		var stall time.Duration
		if rnd.IntN(3) == 0 {
			stall = time.Duration(rnd.Int64N(int64(t.Quick)))
		}
		limited, cancel := context.WithTimeout(ctx, readerSpan)
		_, err := t.Replay(limited, client, rnd.IntN(2) == 0, stall)
		cancel()
		switch {
		case err == nil, excused(err), errors.Is(err, wpd.ErrClosed), errors.Is(err, context.Canceled):
		case errors.Is(err, wpd.ErrNotFound) && !errors.Is(err, wpd.ErrDeleted): // the node does not know it yet
		default:
			t.w.logf("log %s is wrong", t.Name)
			t.w.Errorf("replay log %s through %s: %v", t.Name, through, err)
		}
	}
}

// checkCopy replays the log in a recovered cluster, which may be older than the log.
func (t *table) checkCopy(ctx context.Context, r *recoveredCluster) error {
	if r.HasLost(t.Name) {
		return t.giveUp(ctx, r.Client())
	}
	_, err := t.Replay(ctx, r.Client(), false, 0)
	if err != nil && !errors.Is(err, wpd.ErrNotFound) {
		return fmt.Errorf("replay log %s: %w", t.Name, err)
	}
	return nil
}

// giveUp trims the log past a loss, as an operator must: cleaning refuses to pass one.
func (t *table) giveUp(ctx context.Context, client *wpd.Client) error {
	log, err := client.Log(ctx, t.Name)
	if err != nil {
		return err
	}
	if err := resumeRetention(ctx, log); err != nil {
		return err
	}
	tail, err := log.Tail(ctx, wpd.Linearizable())
	if err != nil {
		return err
	}
	return log.Trim(ctx, tail)
}

// end stops the cleaning, so that the audit finds the logs at rest, and replays the log through every node.
func (t *table) end(ctx context.Context) error {
	log, err := t.client.Log(ctx, t.Name)
	if err == nil {
		err = log.Configure(ctx, func(c *wpd.LogConfig) { c.Compaction.Enabled = false })
	}
	removed := 0
	nodes := t.w.Up()
	for i := 0; i < len(nodes) && err == nil; i++ {
		removed, err = t.replayOnceUploaded(ctx, t.w.Node(nodes[i]).Client())
	}
	t.w.did(tableReplays, t.Replays())
	t.w.did(cleanedEntries, removed)
	if err == nil && removed == 0 {
		return errors.New("it was never cleaned")
	}
	return err
}

// replayOnceUploaded replays the log. A read-only instance refuses that while journal buckets hold entries that are
// not uploaded, and the upload interval of most seeds is longer than it waits.
func (t *table) replayOnceUploaded(ctx context.Context, client *wpd.Client) (removed int, err error) {
	waits := t.w.stateless && t.w.zones != nil
	deadline := time.Now().Add(t.w.uploadInterval())
	for {
		removed, err = t.Replay(ctx, client, true, 0)
		if !waits || !errors.Is(err, wpd.ErrUnavailable) || time.Now().After(deadline) || retry.Sleep(ctx, time.Second) != nil {
			return removed, err
		}
	}
}
