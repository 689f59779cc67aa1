package clustercmd

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
)

func TestNextCommandsAreQuoted(t *testing.T) {
	const url, dir = "s3://b?region=r&prefix=p/", "/var/$my data"
	for _, stateless := range []bool{false, true} {
		var recovered, converted strings.Builder
		cmd := &cobra.Command{}
		cmd.SetErr(&recovered)
		require.NoError(t, sayGoOn(cmd, &adopt.Report{}, node.RecoverConfig{Bucket: url, Stateless: stateless}))
		require.NoError(t, printConversion(&converted, &adopt.Report{}, node.ConvertConfig{DataDir: dir, Stateless: stateless}, url))
		for _, said := range []string{recovered.String(), converted.String()} {
			require.Contains(t, said, "--bucket '"+url+"'")
			require.NotContains(t, said, "--bucket s3")
		}
		require.Contains(t, converted.String(), "'"+dir+"'")
	}
}
