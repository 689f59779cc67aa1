package statuscmd

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

func TestStatusNamesLogsAhead(t *testing.T) {
	at := time.Date(2040, 1, 2, 3, 4, 5, 0, time.UTC)
	s := statusOf(&adminv1.GetStatusResponse{LogsAhead: []*adminv1.LogAhead{{Log: "orders", TimeMicros: at.UnixMicro()}}}, nodestats.Rates{})
	var b strings.Builder
	require.NoError(t, s.print(&b, output.InkFor(&cobra.Command{}, &b)))
	require.Regexp(t, `(?m)^clock +log orders gives new entries the time 2040-01-02T03:04:05Z`, b.String())
}
