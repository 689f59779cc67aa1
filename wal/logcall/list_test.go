package logcall

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/logservice/servicetest"
)

// catalog has logs with these names, in order. A log's id is its index.
type catalog struct {
	servicetest.Stub
	names []string
}

func (c catalog) List(_ context.Context, r logservice.Listing) (page []api.LogInfo, _ error) {
	for _, name := range c.names {
		if strings.HasPrefix(name, r.Prefix) && name > r.After && len(page) < r.Limit {
			page = append(page, api.LogInfo{Name: name})
		}
	}
	return page, nil
}

func (c catalog) Lookup(_ context.Context, name string) (logservice.Found, error) {
	i := slices.Index(c.names, name)
	if i < 0 {
		return logservice.Found{}, api.ErrNotFound
	}
	return logservice.Found{ID: fragment.LogID(i)}, nil
}

func (c catalog) Info(_ context.Context, log fragment.LogID, _ api.Detail) (api.LogInfo, error) {
	return api.LogInfo{Name: c.names[log]}, nil
}

// grants is metadata with one token, wpd_app.
type grants []string

func (g grants) Tokens() ([]auth.Token, bool) {
	return []auth.Token{{Token: api.Token{Name: "app", Allow: g}, Hash: secret.Hash("wpd_app")}}, true
}
func (grants) LogName(fragment.LogID) (string, bool)        { return "", false }
func (grants) Confirm(context.Context) error                { return nil }
func (grants) Confirmed() time.Time                         { return time.Time{} }
func (grants) ClusterID() string                            { return "" }
func (grants) SnapshotLogs(fragment.LogID) ([]string, bool) { return nil, false }

func TestListFillsEachPageWithWhatTheCallerMaySee(t *testing.T) {
	root := filepath.Join(t.TempDir(), "root")
	require.NoError(t, os.WriteFile(root, []byte("0123456789abcdef"), 0o600))
	a, err := auth.New(auth.Config{RootTokenFile: root, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer a.Close()
	a.Attach(grants{"read:mine/*", "append:b", "read:missing", "read:z"})
	caller, err := a.Begin(t.Context(), "wpd.log.v1.LogService/ListLogs", auth.Credentials{Authorization: "Bearer wpd_app"})
	require.NoError(t, err)

	logs := catalog{names: []string{"a", "b", "bb", "mine/1", "mine/2", "theirs/1", "theirs/2", "z"}}
	for after, want := range map[string][]string{"": {"b", "mine/1"}, "b": {"mine/1", "mine/2"}, "mine/1": {"mine/2", "z"}, "z": nil} {
		page, err := List(t.Context(), caller, logs, logservice.Listing{After: after, Limit: 2, AllowStale: true})
		require.NoError(t, err)
		var names []string
		for _, l := range page {
			names = append(names, l.Name)
		}
		require.Equal(t, want, names, "after %q", after)
	}
}
