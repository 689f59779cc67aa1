package logservice_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/logservice"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
)

// refusing is another program's service that embeds a dialled one, and overrides a call.
type refusing struct{ *client.Service }

func (refusing) Trim(context.Context, fragment.LogID, fragment.LSN) error { return api.ErrForbidden }

func TestAnOverriddenMethodIsCalled(t *testing.T) {
	err := logservice.LogsOf(refusing{}).TrimLog(t.Context(), logservice.Trim{Log: 1, Before: 2, Keep: true})
	require.ErrorIs(t, err, api.ErrForbidden)
}
