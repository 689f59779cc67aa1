package subscriptions_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/subscriptions"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

var shardOfS = fmt.Sprintf("$subscriptions/%02d", subscriptions.ShardOf("s"))

func TestSubscriptionsWaitForTheirFeatureLevel(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.FoundingLevel = api.LevelSubscriptions - 1 }))
		request := api.PullRequest{Ref: api.SubscriptionRef{Name: "s", Prefix: "job/"}}
		_, err := c.Client().Service().Pull(t.Context(), request)
		require.ErrorContains(t, err, "needs feature level 9")
		_, _, err = c.Node(0).Node().UpgradeCluster(t.Context())
		require.NoError(t, err)
		_, err = c.Client().Service().Pull(t.Context(), request)
		require.NoError(t, err)
	})
}

func TestShardMovesToJournalsWithItsFirstJournalLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		client := c.Client()
		for name, durability := range map[string]api.Durability{"slow": api.DurabilityBucket, "fast": api.DurabilityJournal} {
			_, err := client.Create(t.Context(), name, wpd.LogConfig{Durability: durability})
			require.NoError(t, err)
		}
		for _, name := range []string{"slow", "fast"} {
			info, err := client.Subscription("s", wpd.OfLog(name)).Reset(t.Context(), wpd.ResetOptions{Start: "earliest"})
			require.NoError(t, err)
			require.Equal(t, name, info.Ref.Log)
			c.Await("the shard's durability", func() (has bool) {
				node.MemberOf(c.Node(0).Node()).View(func(m *fsm.State) {
					l, ok := m.LogByName(shardOfS)
					has = ok && l.Config.Journal == (name == "fast")
				})
				return has
			})
		}
	})
}

func TestPullAtASilentNodeSwallowsNoDelivery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		request := api.PullRequest{Ref: api.SubscriptionRef{Name: "s", Prefix: "job/"}}
		_, err := c.Client().Service().Pull(t.Context(), request)
		require.NoError(t, err)
		const coordinator, silent, healthy = 0, 1, 2
		c.Await("the move of the shard", func() bool {
			_, err := c.Node(coordinator).Node().MoveLog(t.Context(), shardOfS, c.Node(coordinator).Name)
			return err == nil
		})
		request.Wait = time.Minute

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		abandoned := c.Dial(testcluster.ClientHost, silent)
		go abandoned.Service().Pull(ctx, request) //nolint:errcheck // its node never answers
		time.Sleep(time.Second)
		c.Pause(silent)
		defer c.Resume(silent)

		client := c.Dial(testcluster.ClientHost, healthy)
		appended := make(chan error, 1)
		time.AfterFunc(time.Second, func() {
			_, _, err := client.Service().AppendIf(ctx, logservice.Conditional{
				Name: "job/a", Entries: []fragment.Entry{{}}, IfTail: 1, ID: "1", Create: &wpd.LogConfig{},
			})
			appended <- err
		})
		began := time.Now()
		pulled, err := client.Service().Pull(ctx, request)
		require.NoError(t, err)
		require.NoError(t, <-appended)
		require.Len(t, pulled.Deliveries, 1)
		require.EqualValues(t, 1, pulled.Deliveries[0].Attempt)
		require.Less(t, time.Since(began), api.DefaultLease)
	})
}

func TestPullAtAStoppingNodeSwallowsNoDelivery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		link := testcluster.Link{Delay: 10 * time.Millisecond}
		c := testcluster.New(t, 3, testcluster.WithLinks(link, link))
		const coordinator = 0
		service := c.Dial(testcluster.ClientHost, coordinator).Service()
		request := api.PullRequest{Ref: api.SubscriptionRef{Name: "s", Prefix: "job/"}, Lease: api.LeaseMax}
		_, err := service.Pull(t.Context(), request)
		require.NoError(t, err)
		c.Await("the move of the shard", func() bool {
			_, err := c.Node(coordinator).Node().MoveLog(t.Context(), shardOfS, c.Node(coordinator).Name)
			return err == nil
		})
		request.Wait = 10 * time.Second

		// Each round stops the node a little later in the pull that it forwards.
		underWay := map[bool]int{}
		for round := range 10 {
			_, _, err := service.AppendIf(t.Context(), logservice.Conditional{
				Name: fmt.Sprint("job/", round), Entries: []fragment.Entry{{}}, IfTail: 1, ID: "1", Create: &wpd.LogConfig{},
			})
			require.NoError(t, err)
			stopping := 1
			if c.Leader() == stopping { // a leader first hands over
				stopping = 2
			}
			forwarder := c.Dial(testcluster.ClientHost, stopping).Service()
			_, err = forwarder.Subscription(t.Context(), request.Ref) // this opens the connections
			require.NoError(t, err)
			time.Sleep(time.Second)

			var pulled api.Pulled
			done := make(chan error, 1)
			go func() {
				var err error
				pulled, err = forwarder.Pull(t.Context(), request)
				done <- err
			}()
			time.Sleep(time.Duration(round) * link.Delay)
			underWay[len(done) == 0]++
			c.Stop(stopping)
			require.NoError(t, <-done, "the client goes on at another node")
			require.Len(t, pulled.Deliveries, 1, "round %d", round)
			require.EqualValues(t, 1, pulled.Deliveries[0].Attempt)
			c.Start(stopping)
			c.AwaitReady()
		}
		require.Len(t, underWay, 2, "the stops must span the whole pull")
	})
}
