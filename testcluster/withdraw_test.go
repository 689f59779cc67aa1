package testcluster

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// hangNextWrite hangs the data disk of node i until mend is called. It has node other change the metadata, and returns
// once the write of that change hangs.
func hangNextWrite(t *testing.T, c *Cluster, i, other int) (mend func()) {
	hung, mended := make(chan struct{}), make(chan struct{})
	c.Node(i).Disk.Next(func(write func() error) error {
		close(hung)
		<-mended
		return write()
	})
	mend = sync.OnceFunc(func() { close(mended) })
	t.Cleanup(mend)
	_, err := c.Node(other).Client().Create(t.Context(), "written-during-the-hang", wpd.LogConfig{})
	require.NoError(t, err)
	<-hung
	return mend
}

func TestClientsLeaveNodeWithHungDisk(t *testing.T) {
	inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
		// This client's home is n1, which writes the log too.
		r, err := x.log.Reader(x.soon(), wpd.From(wpd.LSN(x.count)), wpd.Follow())
		require.NoError(x, err)
		_, err = r.Next(x.soon())
		require.NoError(x, err)
		alone := x.through(0)

		mend := hangNextWrite(x.T, x.Cluster, 0, 1)
		began := time.Now()
		_, err = x.log.Tail(x.soon(), wpd.Linearizable()) // n1 cannot apply what the leader has committed
		require.NoError(x, err)
		require.Greater(x, time.Since(began), time.Second, "the call has waited at n1")
		x.put(1, wpd.DurabilityBucket)
		_, err = r.Next(x.soon())
		require.NoError(x, err)
		x.Logf("the clients have left after %v", time.Since(began))
		require.Less(x, time.Since(began), 6*time.Second)
		require.NoError(x, r.Close())

		_, err = alone.Tail(x.soon())
		require.ErrorIs(x, err, wpd.ErrUnavailable)
		require.ErrorContains(x, err, "has hung since")
		require.ErrorContains(x, x.Node(0).Node().Ready(x.soon()), "the disk of its data directory hangs")
		admin, err := client.DialAdmin(x.soon(), client.Config{Addrs: []string{x.Node(0).Addr()}, Dialer: x.Net.Host(ClientHost).Dial})
		require.NoError(x, err)
		_, err = admin.Status(x.soon())
		require.NoError(x, err)
		require.NoError(x, admin.Close())

		mend()
		time.Sleep(time.Second)
		_, err = alone.Tail(x.soon(), wpd.Linearizable())
		require.NoError(x, err, "it serves again before its verdict ends")
		x.AwaitReady()
	})
}

func TestClientsLeaveLeaderWithHungDisk(t *testing.T) {
	inFailover(t, 3, 0, wpd.DurabilityBucket, func(x *failover) {
		alone := x.through(0)
		hung, mended := make(chan struct{}), make(chan struct{})
		defer close(mended)
		x.Node(0).Disk.Next(func(write func() error) error {
			close(hung)
			<-mended
			return write()
		})
		go func() { _, _ = x.Node(1).Client().Create(x.Context(), "b", wpd.LogConfig{}) }() // it only causes the write
		<-hung
		began := time.Now()
		_, err := x.log.Tail(x.soon(), wpd.Linearizable()) // this client's home is the leader
		require.NoError(x, err)
		x.put(1, wpd.DurabilityBucket)
		require.Less(x, time.Since(began), 6*time.Second)
		_, err = alone.Tail(x.soon())
		require.ErrorContains(x, err, "has hung since")

		time.Sleep(2 * leaseTTL)
		err = x.Node(0).Node().Ready(x.soon())
		require.ErrorContains(x, err, "has hung since")
		require.NotContains(x, err.Error(), "majority")
	})
}

// No node is better than another, so all go on with what needs no disk.
func TestNoNodeRefusesIfAllDisksHang(t *testing.T) {
	inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
		var hung sync.WaitGroup
		mended := make(chan struct{})
		defer close(mended)
		for _, i := range x.All() {
			x.Node(i).Disk.Next(func(write func() error) error {
				if i == 1 { // the leader's write comes first
					hung.Done()
				}
				<-mended
				return write()
			})
		}
		hung.Add(1)
		go func() { _, _ = x.Node(1).Client().Create(x.Context(), "b", wpd.LogConfig{}) }() // it only causes the writes
		hung.Wait()
		for range 20 {
			time.Sleep(leaseTTL / 6)
			_, err := x.log.Tail(x.soon(), wpd.AllowStale())
			require.NoError(x, err)
		}
	})
}

func TestReaderLeavesNodeWithoutBucket(t *testing.T) {
	for _, how := range []Cutting{Stalled, Broken} {
		t.Run(how.String(), func(t *testing.T) {
			inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
				log, err := x.Dial("reader", 2).Log(x.soon(), "a")
				require.NoError(x, err)
				x.Cut(how, x.Node(2).Name, StoreHost)
				began := time.Now()
				x.requireAll(log, wpd.Linearizable())
				x.Logf("read after %v", time.Since(began))
				require.Less(x, time.Since(began), 10*time.Second+health.ReadGrace, "the verdict, and then the grace")
				require.ErrorContains(x, x.Node(2).Node().Ready(x.soon()), "its requests to the bucket")
				x.Heal()
			})
		})
	}
}

// The node has not read the log before, so it needs the bucket to describe it.
func TestCallLeavesNodeWithoutBucket(t *testing.T) {
	for _, how := range []Cutting{Stalled, Broken} {
		t.Run(how.String(), func(t *testing.T) {
			inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
				x.Stop(0) // seals the log's chain
				x.Start(0)
				log, err := x.Dial("caller", 2).Log(x.soon(), "a")
				require.NoError(x, err)
				x.Cut(how, x.Node(2).Name, StoreHost)
				began := time.Now()
				info, err := log.Info(x.soon())
				require.NoError(x, err)
				require.EqualValues(x, x.count+1, info.Tail)
				require.Greater(x, time.Since(began), health.ReadGrace, "the call has waited at the node")
				require.Less(x, time.Since(began), 10*time.Second+health.ReadGrace, "the verdict, and then the grace")
				x.Heal()
			})
		})
	}
}

func TestPreviewLeavesNodeWithoutBucket(t *testing.T) {
	inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
		x.Stop(0) // seals the log's chain
		x.Start(0)
		addrs := []string{x.Node(2).Addr(), x.Node(1).Addr()} // a later dial would avoid the sick node
		admin, err := client.DialAdmin(x.soon(), client.Config{Addrs: addrs, Dialer: x.Net.Host(ClientHost).Dial})
		require.NoError(x, err)
		x.Cut(Broken, x.Node(2).Name, StoreHost)
		defer x.Heal()
		time.Sleep(20 * time.Second)
		require.ErrorContains(x, x.Node(2).Node().Ready(x.soon()), "its requests to the bucket")

		change := &logv1.PreviewChangeRequest_DeleteLog{DeleteLog: &logv1.DeleteLogRequest{LogId: uint64(x.log.ID())}}
		preview, err := admin.PreviewChange(x.soon(), &logv1.PreviewChangeRequest{Change: change})
		require.NoError(x, err)
		require.Empty(x, preview.GetUnknown())
		require.EqualValues(x, x.count, preview.GetEntries())
		require.NoError(x, admin.Close())
	})
}

func TestNewClientAvoidsNodeWithoutBucket(t *testing.T) {
	inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
		x.Cut(Broken, x.Node(2).Name, StoreHost)
		defer x.Heal()
		time.Sleep(20 * time.Second)
		helloAt := func(addrs ...string) *logv1.HelloResponse {
			admin, err := client.DialAdmin(x.soon(), client.Config{Addrs: addrs, Dialer: x.Net.Host(ClientHost).Dial})
			require.NoError(x, err)
			hello, err := admin.Hello(x.soon())
			require.NoError(x, err)
			require.NoError(x, admin.Close())
			return hello
		}
		require.True(x, helloAt(x.Node(2).Addr()).GetSick())
		require.Equal(x, x.Node(1).Name, helloAt(x.Node(2).Addr(), x.Node(1).Addr()).GetNodeId())
	})
}

func TestReaderThatReachesOnlyASlowNode(t *testing.T) {
	inFailover(t, 3, 1, wpd.DurabilityBucket, func(x *failover) {
		log, err := x.Dial("reader", 2).Log(x.soon(), "a")
		require.NoError(x, err)
		x.Net.Partition(Broken, []string{"reader"}, x.Names(0, 1))
		slow := x.Node(2).Faults.Add(blobtest.Fault{Delay: 2 * time.Second})
		defer slow.Remove()
		x.requireAll(log, wpd.Linearizable())
		require.Positive(x, slow.Hits())
		require.ErrorContains(x, x.Node(2).Node().Ready(x.soon()), "its requests to the bucket")
	})
}

// The HTTP listener needs real sockets, and so real time.
func TestHTTPClientsLeaveNodeWithHungDisk(t *testing.T) {
	c := New(t, 3, WithConfig(func(_ int, c *node.Config) {
		c.HTTPListen = "127.0.0.1:0"
		c.HTTPAPI.Enabled = true
	}))
	well := c.Leader()
	sick := (well + 1) % 3
	web := &http.Client{Transport: &http.Transport{}}
	defer web.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	do := func(i int, method, path, body string) (*http.Response, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(ctx, method, "http://"+c.Node(i).Node().HTTPAddr().String()+path, strings.NewReader(body))
		require.NoError(t, err)
		r.Header.Set("Content-Type", "text/plain")
		response, err := web.Do(r)
		require.NoError(t, err)
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		return response, string(text)
	}
	requireStatus := func(want, i int, method, path, body string) string {
		t.Helper()
		response, text := do(i, method, path, body)
		require.Equal(t, want, response.StatusCode, text)
		return text
	}
	requireStatus(http.StatusCreated, well, "PUT", "/v1/stream/s", "a")
	_, err := c.Node(well).Node().MoveLog(ctx, "s", c.Node(sick).Name)
	require.NoError(t, err)
	requireStatus(http.StatusNoContent, well, "POST", "/v1/stream/s", "b")

	mend := hangNextWrite(t, c, sick, well)
	defer mend()
	// The first request waits for current metadata, and the second is refused.
	for _, name := range []string{"written-during-the-hang", "s"} {
		response, text := do(sick, "GET", "/v1/stream/"+name, "")
		require.Equal(t, http.StatusServiceUnavailable, response.StatusCode, text)
		require.Contains(t, text, "this node is sick")
		require.True(t, response.Close)
	}
	requireStatus(http.StatusNoContent, well, "POST", "/v1/stream/s", "c")
	require.Equal(t, "abc", requireStatus(http.StatusOK, well, "GET", "/v1/stream/s", ""))
	requireStatus(http.StatusOK, sick, "GET", "/healthz", "")
	requireStatus(http.StatusOK, sick, "GET", "/metrics", "")
}
