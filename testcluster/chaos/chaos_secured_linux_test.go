package chaos

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/figures"
	"github.com/wpd-io/wpd/testcluster/tamper"
)

const chaosRetention = 10 * time.Second

// TestChaosSecured is TestChaos with TLS, tokens, encrypted gossip and only encrypted logs, while
// retention, compaction and collection run every few seconds.
func TestChaosSecured(t *testing.T) {
	testenv.FullOnly(t, "faults on real processes, in real time")
	c := newChaos(t, func(cl *cluster) {
		cl.secure = newCredentials(t, filepath.Join(cl.dir, "certs"))
		cl.more = []string{"--gc-interval", "2s", "--compaction-delay", "2s", "--encrypt-new-logs"}
	})
	_, err := wpd.Dial(t.Context(), c.nodes[0].grpc)
	require.ErrorIs(t, err, wpd.ErrNotAllowed, "a client without TLS")

	name := c.log("expiring")
	log := c.create(name, wpd.LogConfig{Durability: wpd.DurabilityJournal, RetentionAge: chaosRetention})
	c.users = append(c.users, newChaosClient(c.scenario, name, testcluster.Load{Anonymous: 1, Named: 1}))
	// These rules end with the faults.
	deletes := c.store.fail(tamper.Fault{Do: tamper.Slow, Kind: tamper.Delete, Delay: time.Microsecond})

	c.run()
	c.ledgers[name].Trimmed(name, c.endRetention(log))
	c.audit()
	c.record()

	deleted := 0
	for _, r := range deletes {
		deleted += r.Count().Applied
	}
	require.Positive(t, deleted, "objects that were deleted during the faults")
	figures.Record(t, figures.ChaosDeletions, deleted)
}

// endRetention waits for retention to trim a log whose clients have ended, and checks that
// only old entries went. Then it stops all collection, because the audit's second decoder
// needs a bucket that does not change. It returns the log's first LSN.
func (c *chaos) endRetention(log *wpd.Log) wpd.LSN {
	ctx := c.Context()
	first := func() wpd.LSN {
		info, err := log.Info(ctx)
		require.NoError(c, err)
		return info.First
	}
	times := make(map[wpd.LSN]time.Time)
	for e, err := range log.Read(ctx, wpd.Earliest) {
		if _, overtaken := errors.AsType[*wpd.TrimmedError](err); overtaken {
			break
		}
		require.NoError(c, err)
		times[e.LSN] = e.Time
	}
	before := first()
	c.await("retention to trim", func() bool {
		tail, err := log.Tail(ctx, wpd.Linearizable())
		require.NoError(c, err)
		return first() > before || before == tail
	})
	c.configure(log, func(config *wpd.LogConfig) { config.RetentionAge = 0 })
	ended := time.Now()
	c.runGC()
	c.persist("pause the collection", func() error { return c.client.SetGCPaused(ctx, true) })
	c.await("the last cycles to end", func() bool {
		status, err := c.client.GCStatus(ctx)
		require.NoError(c, err)
		for _, n := range status.Nodes {
			if n.Running || n.Unreachable != "" {
				return false
			}
		}
		return true
	})
	left := first()
	for lsn, appended := range times {
		if lsn < left {
			require.GreaterOrEqual(c, ended.Sub(appended), chaosRetention, "age of the trimmed entry %d", lsn)
		}
	}
	return left
}
