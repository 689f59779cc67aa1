package changelog

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

var orders = api.LogInfo{ID: 7, Name: "orders", First: 10, Config: api.LogConfig{Zone: "east", RetentionAge: time.Hour}}

// logged returns what f logs, from the message on.
func logged(f func(*slog.Logger)) string {
	var out strings.Builder
	f(slog.New(slog.NewTextHandler(&out, nil)))
	_, line, _ := strings.Cut(out.String(), " msg=")
	return strings.TrimSpace(line)
}

func TestTheOutcomeDecidesOnTheLine(t *testing.T) {
	const line = `"group deleted" group=billing via=embedded`
	lineFor := func(outcome error) string {
		return logged(func(l *slog.Logger) { GroupDeleted(t.Context(), l, "billing", outcome) })
	}
	require.Equal(t, line, lineFor(nil))
	require.Empty(t, lineFor(api.ErrNotAllowed))
	require.Contains(t, lineFor(fmt.Errorf("no leader: %w", api.ErrUncertain)), line+` outcome=unknown err="no leader`)
	require.NotPanics(t, func() { GroupDeleted(t.Context(), nil, "billing", nil) })
}

func TestADeletionNamesItsCallerAndTheSettingsThatWereGiven(t *testing.T) {
	const line = `"log deleted" log=orders log_id=7 old.first_lsn=10 old.retention_age=1h0m0s old.zone=east `
	ctx := WithOrigin(t.Context(), "http", "192.0.2.1:4000")
	deleted := logged(func(l *slog.Logger) { Deleted(ctx, l, orders, nil) })
	require.Contains(t, deleted, line+"via=http who=")
	require.Contains(t, deleted, "peer=192.0.2.1:4000")
	require.Equal(t, line+"via=expiry", logged(func(l *slog.Logger) { Expired(ctx, l, orders, nil) }))
}

func TestAChangeHasOnlyWhatDiffers(t *testing.T) {
	ctx := t.Context()
	after := orders.Config
	require.Empty(t, logged(func(l *slog.Logger) { Configured(ctx, l, orders, after, nil) }))
	after.RetentionAge = 0
	require.Equal(t, `"log settings changed" log=orders log_id=7 old.retention_age=1h0m0s new.retention_age=0s via=embedded`,
		logged(func(l *slog.Logger) { Configured(ctx, l, orders, after, nil) }))

	old := topics.Config{Settings: map[string]string{"removed": "1", "kept": "2", topics.InheritedKey: "x"}}
	next := topics.Config{Settings: map[string]string{"added": "3", "kept": "2"}}
	require.Equal(t, `"topic settings changed" topic=t old.added=default old.removed=1 new.added=3 new.removed=default via=embedded`,
		logged(func(l *slog.Logger) { TopicConfigured(ctx, l, "t", old, next, nil) }))
}

func TestATrimWithoutEffectGetsNoLine(t *testing.T) {
	ctx := t.Context()
	require.Empty(t, logged(func(l *slog.Logger) { Trimmed(ctx, l, orders, 10, nil) }))
	require.Contains(t, logged(func(l *slog.Logger) { Trimmed(ctx, l, orders, 11, nil) }), "old.first_lsn=10 new.first_lsn=11")
	require.Contains(t, logged(func(l *slog.Logger) { Trimmed(ctx, l, orders, 0, api.ErrUncertain) }), "outcome=unknown")
}
