package statuscmd

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

func TestStatusNamesSickNodes(t *testing.T) {
	since := time.Date(2040, 1, 2, 3, 4, 5, 0, time.UTC)
	sick := []*adminv1.SickNode{{NodeId: "n2", Cause: "data_disk", Symptom: "its disk hangs", SinceMicros: since.UnixMicro()}}
	for asked, state := range map[string]string{"n1": "serving", "n2": "sick"} {
		s := statusOf(&adminv1.GetStatusResponse{NodeId: asked, SickNodes: sick}, nodestats.Rates{})
		require.Equal(t, state, s.State)
		var b strings.Builder
		require.NoError(t, s.print(&b, output.InkFor(&cobra.Command{}, &b)))
		require.Regexp(t, `(?m)^sick +n2 has been sick since `+since.Local().Format(time.DateTime)+`: its disk hangs$`, b.String())
		text, err := json.Marshal(s)
		require.NoError(t, err)
		require.Contains(t, string(text), `"sick_nodes":[{"node":"n2","cause":"data_disk","symptom":"its disk hangs","since":"2040-01-02T03:04:05Z"}]`)
	}
}

func TestStatusSaysThatTheMemoryIsFull(t *testing.T) {
	s := statusOf(&adminv1.GetStatusResponse{MemoryShortage: "400 MiB are in use"}, nodestats.Rates{})
	var b strings.Builder
	require.NoError(t, s.print(&b, output.InkFor(&cobra.Command{}, &b)))
	require.Regexp(t, `(?m)^memory +full: 400 MiB are in use.*\n.*the metadata .* outgrown memory_limit`, b.String())
	text, err := json.Marshal(s)
	require.NoError(t, err)
	require.Contains(t, string(text), `"memory_shortage":"400 MiB are in use"`)
}
