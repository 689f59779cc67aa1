package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestPrefixFollowerEndsWithItsGrant(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		log := w.log("orders/a")
		for want, end := range map[string]func(){
			`it needs the grant "read:orders/*"`: func() {
				w.set("app", wpd.TokenChange{Remove: []string{"read:orders/*"}, Add: []string{"read:orders/a*"}})
			},
			"was revoked": func() { require.NoError(t, w.Client().RevokeToken(w.ctx, "app")) },
			"expired":     func() { time.Sleep(time.Minute) },
		} {
			client := w.client(1, w.token("app", wpd.TokenConfig{Lifetime: time.Minute}, "read:orders/*", "read:prices"))
			_, err := client.ReadPrefix(w.ctx, "orders", wpd.PrefixOptions{})
			require.ErrorIs(t, err, wpd.ErrNotAllowed)
			require.ErrorContains(t, err, `it needs the grant "read:orders*"`)

			r, err := client.ReadPrefix(w.ctx, "orders/", wpd.PrefixOptions{From: wpd.PrefixTail, Follow: true})
			require.NoError(t, err)
			next := func() (page wpd.PrefixPage, err error) {
				for len(page.Entries) == 0 && err == nil {
					page, err = r.Next(w.ctx)
				}
				return page, err
			}
			w.set("app", wpd.TokenChange{Remove: []string{"read:prices"}})
			time.Sleep(time.Second)
			add(t, log, wpd.Entry{Data: []byte("allowed")})
			page, err := next()
			require.NoError(t, err, "the change has left the grant")
			require.Equal(t, "allowed", string(page.Entries[0].Data))

			end()
			time.Sleep(time.Second)
			add(t, log, wpd.Entry{Data: []byte("secret")})
			for range 2 { // the second call tries to resume
				_, err = next()
				require.ErrorIs(t, err, wpd.ErrNotAllowed)
				require.ErrorContains(t, err, want)
			}
			require.NoError(t, r.Close())
			require.NoError(t, w.Client().RevokeToken(w.ctx, "app"))
		}
	})
}
