package e2e

import (
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// outlast appends and follows for three seconds, in which the client's credentials end and renew
// replaces them. The new ones last until ten seconds after the start at most.
func (w *world) outlast(c *wpd.Client, renew func()) {
	t := w.t
	log, err := c.Log(w.ctx, "a")
	require.NoError(t, err)
	writer := w.writer(c, "a")
	var readers []*wpd.Reader
	for _, opts := range [][]wpd.ReadOption{{wpd.Follow()}, {wpd.Follow(), wpd.Where("lsn > 0")}} {
		r, err := log.Reader(w.ctx, wpd.From(1), opts...)
		require.NoError(t, err)
		defer r.Close() //nolint:errcheck // the test has checked what it read
		readers = append(readers, r)
	}
	var pending []*wpd.Pending
	for i := range 60 {
		if i == 30 {
			renew()
		}
		pending = append(pending, writer.AppendAsync(w.ctx, wpd.Entry{Data: fmt.Append(nil, i)}))
		_, err := log.Tail(w.ctx)
		require.NoError(t, err)
		time.Sleep(50 * time.Millisecond)
	}
	for i, p := range pending {
		_, err := p.Wait(w.ctx)
		require.NoError(t, err)
		for _, r := range readers {
			e, err := r.Next(w.ctx)
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(i), string(e.Data))
		}
	}
	time.Sleep(10 * time.Second)
	for _, r := range readers {
		_, err := r.Next(w.ctx)
		require.ErrorIs(t, err, wpd.ErrUnauthenticated, "nothing was renewed")
		require.ErrorContains(t, err, "expired")
	}
	_, err = writer.Append(w.ctx, []byte("late"))
	require.ErrorIs(t, err, wpd.ErrUnauthenticated)
}

func TestClientOutlastsItsToken(t *testing.T) {
	for at, end := range []string{"expires", "is revoked"} { // the second node forwards
		t.Run(end, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newWorld(t, 3)
				w.log("a")
				file := w.Credential("app.token")
				save := func(name string, lifetime time.Duration) {
					require.NoError(t, os.WriteFile(file, []byte(w.token(name, wpd.TokenConfig{Lifetime: lifetime}, "append,read:a")), 0o600))
				}
				save("old", 2500*time.Millisecond)
				c, err := w.dial(at, wpd.WithTokenFile(file))
				require.NoError(t, err)
				w.outlast(c, func() {
					if save("new", 8*time.Second); end == "is revoked" {
						require.NoError(t, w.Client().RevokeToken(w.ctx, "old"))
					}
				})
			})
		})
	}
}

func TestClientOutlastsTheTokenOfItsFunction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.log("a")
		var current atomic.Pointer[string]
		save := func(name string, lifetime time.Duration) {
			current.Store(new(w.token(name, wpd.TokenConfig{Lifetime: lifetime}, "append,read:a")))
		}
		save("old", 2500*time.Millisecond)
		c, err := w.dial(0, wpd.WithTokenFunc(func() string { return *current.Load() }))
		require.NoError(t, err)
		w.outlast(c, func() { save("new", 8*time.Second) })
	})
}

func TestClientOutlastsItsCertificate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.log("a")
		w.token("app", wpd.TokenConfig{ClientCertificate: true}, "append,read:a")
		ca, err := certs.LoadAuthority(w.Credential(""))
		require.NoError(t, err)
		cert, key := w.Credential("app.crt"), w.Credential("app.key")
		save := func(lifetime time.Duration) {
			pair, err := ca.Client("app", lifetime)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(cert, pair.Cert, 0o600))
			require.NoError(t, os.WriteFile(key, pair.Key, 0o600))
		}
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // certificates count whole seconds
		save(2 * time.Second)
		c, err := w.dial(0, wpd.WithClientCertificate(cert, key))
		require.NoError(t, err)
		w.outlast(c, func() { save(8 * time.Second) })
	})
}
