package server_test

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/rpc/server"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// monitorToken is metadata with a token that has the permission metrics, and may read log "mine".
type monitorToken struct{ auth.Metadata }

func (monitorToken) Tokens() ([]auth.Token, bool) {
	return []auth.Token{{Token: api.Token{Name: "t", Allow: []string{"metrics", "read:mine"}}, Hash: secret.Hash("wpd_t")}}, true
}

func (monitorToken) Confirm(context.Context) error { return nil }

type adminWithLogsAhead struct{ admin }

func (*adminWithLogsAhead) Status(context.Context) (*adminv1.GetStatusResponse, error) {
	return &adminv1.GetStatusResponse{LogsAhead: []*adminv1.LogAhead{{Log: "hidden"}, {Log: "mine"}}}, nil
}

func TestStatusNamesOnlyVisibleLogsAhead(t *testing.T) {
	a, err := auth.New(auth.Config{Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, a.Close()) })
	a.Attach(monitorToken{})
	s := serve(t, server.Config{Logs: &script{}, Admin: &adminWithLogsAhead{}, Auth: a})
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer wpd_t")
	status, err := adminv1.NewAdminServiceClient(s.conn()).GetStatus(ctx, &adminv1.GetStatusRequest{})
	require.NoError(t, err)
	require.Len(t, status.GetLogsAhead(), 1)
	require.Equal(t, "mine", status.GetLogsAhead()[0].GetLog())
}
