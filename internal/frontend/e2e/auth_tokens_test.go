package e2e

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// A Writer whose token is revoked ends, and exactly the acknowledged entries are stored.
func TestRevokedWriterKnowsItsOutcome(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		for at := range 2 {
			name := fmt.Sprint("log", at)
			log := w.log(name)
			writer := w.writer(w.client(at, w.token(name, wpd.TokenConfig{}, "append:"+name)), name)
			revoked := make(chan error, 1)
			var pending []*wpd.Pending
			for i := range 100 {
				if i == 20 {
					go func() { revoked <- w.Client().RevokeToken(w.ctx, name) }()
				}
				pending = append(pending, writer.AppendAsync(w.ctx, wpd.Entry{Data: []byte("x")}))
				time.Sleep(time.Duration(1+i/5) * time.Millisecond)
			}
			require.NoError(t, <-revoked)
			acknowledged := 0
			for _, p := range pending {
				if _, err := p.Wait(w.ctx); err != nil {
					require.ErrorIs(t, err, wpd.ErrUnauthenticated)
				} else {
					acknowledged++
				}
			}
			require.GreaterOrEqual(t, acknowledged, 20)
			require.Less(t, acknowledged, 100)
			tail, err := log.Tail(w.ctx, wpd.Linearizable())
			require.NoError(t, err)
			require.EqualValues(t, acknowledged+1, tail)
		}
	})
}

func TestCutOffNodeStopsServing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		ctx := with(w.ctx, w.token("app", wpd.TokenConfig{}, "read:a"))
		alone := (w.Leader() + 1) % 3
		logs := logv1.NewLogServiceClient(w.conn(alone))
		hello := func(ctx context.Context) error {
			_, err := logs.Hello(ctx, &logv1.HelloRequest{})
			return rpc.FromStatus(err, true)
		}
		stream, err := logs.Read(ctx, &logv1.ReadRequest{LogId: uint64(w.log("a").ID()), Follow: true})
		require.NoError(t, err)
		_, err = stream.Recv()
		require.NoError(t, err)

		w.Partition(w.Names(alone), w.Names((alone+1)%3, (alone+2)%3))
		cut := time.Now()
		require.NoError(t, w.Node(w.Leader()).Client().RevokeToken(w.ctx, "app"))
		require.NoError(t, hello(ctx), "the node has not heard of the revocation")
		_, err = stream.Recv()
		require.ErrorContains(t, err, "cannot tell whether the token is valid")
		require.Less(t, time.Since(cut), 5*time.Second)
		require.ErrorIs(t, hello(ctx), wpd.ErrUnavailable)
		require.NoError(t, hello(with(w.ctx, w.root())))
		w.Heal()
		w.AwaitReady()
		require.ErrorContains(t, hello(ctx), "was revoked")
	})
}

func TestTokensOutlastAFailover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		w.log("a")
		leader := w.Leader()
		writer := w.writer(w.client((leader+1)%3, w.token("app", wpd.TokenConfig{}, "append:a")), "a")
		w.Kill(leader)
		for range 20 {
			_, err := writer.Append(w.ctx, []byte("x"))
			require.NoError(t, err)
			time.Sleep(400 * time.Millisecond)
		}
	})
}

func TestListingAndQuotas(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		for _, name := range []string{"a", "a/1", "a/2", "ab", "b", "b/1", "c/1"} {
			w.log(name)
		}
		ctx := with(w.ctx, w.token("lister", wpd.TokenConfig{}, "read:c/*", "append:b", "trim:a/*", "read:a/1", "read:absent"))
		logs := logv1.NewLogServiceClient(w.conn(1))
		for prefix, want := range map[string][]string{"": {"a/1", "a/2", "b", "c/1"}, "a": {"a/1", "a/2"}, "a/2": {"a/2"}, "b/": nil} {
			var got []string
			for after := ""; ; after = got[len(got)-1] {
				page, err := logs.ListLogs(ctx, &logv1.ListLogsRequest{Prefix: prefix, After: after, Limit: 1})
				require.NoError(t, err)
				if len(page.GetLogs()) == 0 {
					break
				}
				got = append(got, page.GetLogs()[0].GetName())
			}
			require.Equal(t, want, got, prefix)
		}

		const rate = 20_000
		secret := w.token("limited", wpd.TokenConfig{LogsMax: 2, AppendBytesPerSec: rate}, "admin:*")
		created := make(chan error, 3)
		for at := range 3 {
			c := w.client(at, secret)
			go func() {
				_, err := c.Create(w.ctx, fmt.Sprint("own", at), wpd.LogConfig{})
				created <- err
			}()
		}
		var refused []error
		for range 3 {
			if err := <-created; err != nil {
				refused = append(refused, err)
			}
		}
		require.Len(t, refused, 1)
		require.ErrorAs(t, refused[0], new(*wpd.LimitError))

		slow, other := w.writer(w.client(1, secret), "a"), w.writer(w.client(1, w.token("other", wpd.TokenConfig{}, "append:a")), "a")
		start := time.Now()
		pending := slow.AppendAsync(w.ctx, wpd.Entry{Data: make([]byte, 4*rate)})
		time.Sleep(100 * time.Millisecond)
		_, err := other.Append(w.ctx, make([]byte, 4*rate))
		require.NoError(t, err)
		require.Less(t, time.Since(start), 200*time.Millisecond, "another token waited")
		_, err = pending.Wait(w.ctx)
		require.NoError(t, err)
		require.InDelta(t, 3, time.Since(start).Seconds(), 0.2, "four seconds' worth, less the burst")
	})
}

func TestClientCertificate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		ca, err := certs.LoadAuthority(w.Credential(""))
		require.NoError(t, err)
		pair, err := ca.Client("billing", time.Minute)
		require.NoError(t, err)
		require.NoError(t, pair.Write(w.Credential(""), "billing"))
		certificate := wpd.WithClientCertificate(w.Credential("billing.crt"), w.Credential("billing.key"))

		w.token("billing", wpd.TokenConfig{}, "admin")
		_, err = w.dial(0, certificate)
		require.ErrorContains(t, err, "has no permissions", "a token with a secret maps no certificate")
		require.NoError(t, w.Client().RevokeToken(w.ctx, "billing"))
		require.Empty(t, w.token("billing", wpd.TokenConfig{ClientCertificate: true}, "create:bills/*"))
		c, err := w.dial(0, certificate)
		require.NoError(t, err)
		log, err := c.Create(w.ctx, "bills/1", wpd.LogConfig{})
		require.NoError(t, err)
		require.ErrorIs(t, log.Trim(w.ctx, 1), wpd.ErrNotAllowed)
		time.Sleep(61 * time.Second)
		_, err = log.Tail(w.ctx)
		require.ErrorContains(t, err, "expired")
	})
}

func TestRestoreSuspendsTokens(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var recovery node.RecoverConfig
		w := newWorld(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) {
			if recovery.DataDir != "" {
				c.DataDir = recovery.DataDir
			}
		}))
		good, leaked := w.token("good", wpd.TokenConfig{}, "admin"), w.token("leaked", wpd.TokenConfig{}, "admin")
		var snapshot bytes.Buffer
		require.NoError(t, w.Node(0).Node().SaveSnapshot(w.ctx, &snapshot))
		require.NotContains(t, snapshot.String(), good)
		require.NoError(t, w.Client().RevokeToken(w.ctx, "leaked"))
		w.Kill(0)

		recovery = node.RecoverConfig{Store: blobstore.New(w.Store, blobstore.Options{}), DataDir: filepath.Join(t.TempDir(), "new"), Snapshot: &snapshot}
		r, err := node.OpenRecovery(w.ctx, recovery)
		require.NoError(t, err)
		report, err := r.Run(w.ctx)
		require.NoError(t, err)
		require.NoError(t, r.Close())
		require.Equal(t, 2, report.TokensSuspended)
		w.Start(0)

		require.NoError(t, w.client(0, w.root()).ResumeToken(w.ctx, "good"))
		_, err = w.client(0, good).Link(w.ctx, linkBase, "a", 0)
		require.NoError(t, err, "the token has kept the key of its links")
		_, err = w.dial(0, wpd.WithToken(leaked))
		require.ErrorIs(t, err, wpd.ErrUnauthenticated)
		require.ErrorContains(t, err, "suspended")
	})
}
