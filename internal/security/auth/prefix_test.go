package auth

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func TestOneGrantMustCoverAPrefix(t *testing.T) {
	for _, c := range []struct {
		grants []string
		prefix string
		needs  string // empty: allowed
	}{
		{[]string{"read:account/*"}, "account/", ""},
		{[]string{"read:account/*"}, "account/eu-", ""},
		{[]string{"admin:acc*"}, "account/", ""},
		{[]string{"read:*"}, "", ""},
		{[]string{"read:clicks"}, "clicks~", ""},
		{[]string{"read:account/*"}, "account", "read:account*"},
		{[]string{"read:account/*"}, "", "read:*"},
		{[]string{"read:account"}, "account", "read:account*"},
		{[]string{"read:account/a*", "read:account/b*"}, "account/", "read:account/*"},
		{[]string{"append,describe:account/*", "read:other/*"}, "account/", "read:account/*"},
		{[]string{"read:click"}, "clicks~", "read:clicks"},
	} {
		a := newAuthorizer(t, api.Token{Name: "app", Allow: c.grants})
		call, err := a.Begin(t.Context(), "wpd.log.v1.PrefixService/ReadPrefix", Credentials{Authorization: "Bearer wpd_app"})
		require.NoError(t, err)
		err = call.Request(t.Context(), &logv1.ReadPrefixRequest{Prefix: c.prefix})
		call.End(err)
		audit, readErr := os.ReadFile(a.cfg.AuditLog)
		require.NoError(t, readErr)
		if c.needs == "" {
			require.NoError(t, err, c)
			require.Empty(t, audit, c)
			continue
		}
		require.ErrorIs(t, err, api.ErrNotAllowed, c)
		require.ErrorContains(t, err, `it needs the grant "`+c.needs+`"`)
		require.Contains(t, string(audit), `"log":"`+c.prefix+`*"`)
	}
}

func TestRouteOnPrefixEndsWhenItsGrantIsNarrowed(t *testing.T) {
	for pattern, path := range map[string]string{
		"GET /test":             "/test?prefix=account/",
		"GET /test/{prefix...}": "/test/account/?prefix=account/a",
	} {
		rules[pattern] = onPrefix(Read, "prefix")
		t.Cleanup(func() { delete(rules, pattern) })
		bubble.Test(t, func(t *testing.T) {
			a := newAuthorizer(t, api.Token{Name: "app", Allow: []string{"read:account/*"}, Version: 1})
			mux := NewMux(a)
			ended := make(chan error, 1)
			mux.HandleFunc(pattern, func(_ http.ResponseWriter, r *http.Request) {
				<-r.Context().Done()
				ended <- context.Cause(r.Context())
			})
			r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
			r.Header.Set("Authorization", "Bearer wpd_app")
			go mux.ServeHTTP(httptest.NewRecorder(), r)
			time.Sleep(time.Second)
			require.Empty(t, ended)
			a.Attach(&oneToken{token: api.Token{Name: "app", Allow: []string{"read:account/a*"}, Version: 2}})
			time.Sleep(time.Second)
			require.Len(t, ended, 1)
			require.ErrorContains(t, <-ended, `it needs the grant "read:account/*"`)
		})
	}
}
