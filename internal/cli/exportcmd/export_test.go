package exportcmd

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/tools/export"
)

// parsed returns what a command line would export.
func parsed(line string) (name string, cfg export.Config, err error) {
	var c exportCommand
	cmd := &cobra.Command{Use: "export"}
	c.define(cmd, func(cmd *cobra.Command, arg string) (err error) {
		name = arg
		cfg, err = c.parse(cmd, export.ParseColumns)
		return err
	})
	cmd.SetArgs(strings.Fields(line))
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	err = cmd.Execute()
	return name, cfg, err
}

func TestTheListOfColumnsIsToldFromTheLog(t *testing.T) {
	for line, columns := range map[string]int{
		"orders --json-columns":             0,
		"--json-columns orders":             0,
		"orders --json-columns=a,b":         2,
		"orders --json-columns a,b":         2,
		"--json-columns a,b orders":         2,
		"orders --json-columns a":           1,
		"--json-columns total=price orders": 1,
	} {
		name, cfg, err := parsed("--to s3://out " + line)
		require.NoError(t, err, line)
		require.Equal(t, "orders", name, line)
		require.Len(t, cfg.Columns, columns, line)
		require.Equal(t, columns == 0, cfg.Infer, line)
	}
}

func TestAnExportIsStrictUnlessToldOtherwise(t *testing.T) {
	_, cfg, err := parsed("orders --to s3://out")
	require.NoError(t, err)
	require.Zero(t, cfg)

	_, cfg, err = parsed("orders --to s3://out --strict=false --skip-lost --accept-recovery")
	require.NoError(t, err)
	require.Equal(t, export.Config{AllowIncomplete: true, SkipLost: true, AcceptRecovery: true}, cfg)
}

func TestRefusedFlags(t *testing.T) {
	for line, says := range map[string]string{
		"orders":                                      "--to is missing",
		"orders more --to s3://out":                   "accepts 1 arg",
		"orders --to mem://":                          "would be gone at once",
		"orders --to s3://out --format csv":           "want parquet",
		"orders --to s3://out -f --flush-interval 0s": "want a positive time",
		"orders --to s3://out --flush-interval 1s":    "needs --follow",
		"orders --to s3://out --json-columns=a:what":  "--json-columns: ",
		"orders --to s3://out --where time<now()":     "every run must select the same entries",
	} {
		_, _, err := parsed(line)
		require.ErrorContains(t, err, says, line)
	}
}

func TestATopicsExportStartsAtAnOffsetOrATime(t *testing.T) {
	now := time.Date(2030, 1, 31, 12, 0, 0, 0, time.UTC)
	for s, want := range map[string]cmdline.Place{
		"0":   {Kind: cmdline.PlaceLSN, N: 1},
		"41":  {Kind: cmdline.PlaceLSN, N: 42},
		"-1h": {Kind: cmdline.PlaceTime, Time: now.Add(-time.Hour)},
	} {
		got, err := parseExportStart(s, now)
		require.NoError(t, err, s)
		require.Equal(t, want, got, s)
	}
	for _, s := range []string{"-1", "9223372036854775808", "soon"} {
		_, err := parseExportStart(s, now)
		require.ErrorContains(t, err, "want an offset (the first is 0)", s)
	}
}
