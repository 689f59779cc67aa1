package statuscmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

func TestStatusSaysWhenTheLinkIsTheLimit(t *testing.T) {
	printed := func(s *adminv1.Stats) string {
		var text strings.Builder
		require.NoError(t, (&nodeStatus{FullLink: fullLinkOf(s)}).print(&text, output.Ink{}))
		return text.String()
	}
	require.NotContains(t, printed(&adminv1.Stats{}), "limits")
	require.Contains(t, printed(&adminv1.Stats{FullUplinkBytesPerSecond: 20e6}), "limits uploads at about 20.0 MB/s;")
	require.Contains(t, printed(&adminv1.Stats{FullUplinkBytesPerSecond: 20e6, FullDownlinkBytesPerSecond: 100e6}), "MB/s and downloads at about 100 MB/s;")
}
