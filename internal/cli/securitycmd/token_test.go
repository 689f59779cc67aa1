package securitycmd

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// given returns a command that has parsed flags, and has a password on its stdin. It is never run, because it would connect.
func given(t *testing.T, cmd *cobra.Command, flags string) *cobra.Command {
	cmd.SetIn(strings.NewReader("pencil\n"))
	require.NoError(t, cmd.ParseFlags(strings.Fields(flags)))
	return cmd
}

func TestATokenHasOneLogin(t *testing.T) {
	for flags, says := range map[string]string{
		"--claim groups=a --user alice":    "--claim excludes",
		"--certificate alice --user alice": "give only one of",
		"--certificate=":                   "--certificate is empty",
		"--user=":                          "--user is empty",
	} {
		err := resolveLogin(given(t, newTokenCreateCommand(), flags), "app", "", &wpd.TokenConfig{})
		require.ErrorContains(t, err, says, flags)
	}

	var config wpd.TokenConfig
	require.NoError(t, resolveLogin(given(t, newTokenCreateCommand(), "--password-file -"), "app", "-", &config))
	require.Equal(t, wpd.TokenConfig{User: "app", Password: "pencil"}, config, "the user has the token's name")
}

func TestOnlyAListTakesTwoValues(t *testing.T) {
	check := func(flags string) error {
		cmd := given(t, newTokenCreateCommand(), flags)
		return cmd.PreRunE(cmd, nil)
	}
	require.NoError(t, check("--allow read:a --allow read:b --user alice --user alice"))
	require.ErrorContains(t, check("--user alice --user bob"), `--user is given as "alice" and as "bob"`)
}

func TestTokenSetTellsZeroFromNoChange(t *testing.T) {
	var s setFlags
	require.NoError(t, s.resolve(given(t, newTokenSetCommand(), "--max-logs 0")))
	require.Equal(t, wpd.TokenChange{LogsMax: new(uint64(0))}, s.change)
}

func TestTokenSetRefusals(t *testing.T) {
	grant := []string{"read:a"}
	for _, c := range []struct {
		flags  string
		values setFlags
		says   string
	}{
		{"--if-version 3", setFlags{change: wpd.TokenChange{IfVersion: 3}}, "nothing to change"},
		{"--add read:a --if-version 0", setFlags{change: wpd.TokenChange{Add: grant}}, "versions begin at 1"},
		{"--allow read:a --remove read:a", setFlags{change: wpd.TokenChange{Allow: grant, Remove: grant}}, "excludes --add and --remove"},
		{"--remove write:a", setFlags{change: wpd.TokenChange{Remove: []string{"write:a"}}}, "write"},
		{"--ask-password --password-file -", setFlags{askPassword: true, passwordFile: "-"}, "give either"},
		{"--expires -1d", setFlags{expires: "-1d"}, "in the past"},
	} {
		err := c.values.resolve(given(t, newTokenSetCommand(), c.flags))
		require.ErrorContains(t, err, c.says, c.flags)
		code, _ := exit.Classify(err)
		require.Equal(t, exit.Usage, code, c.flags)
	}
}

func TestOnlyTheLogOfAGrantKeepsItsCase(t *testing.T) {
	grants := []string{"READ,Append:Orders/*", "Admin"}
	require.NoError(t, checkGrants(grants))
	require.Equal(t, []string{"read,append:Orders/*", "admin"}, grants)
}

func TestTokenRow(t *testing.T) {
	token := wpd.Token{Name: "app", State: wpd.TokenActive, Allow: []string{"read:a", "metrics"}, Logs: 2}
	require.Equal(t, []string{"app", "secret", "active", "never", "2", "-", "read:a metrics"}, tokenRow(token))

	token.ClientCertificate = true
	token.Certificate = "Order\nService"
	token.Expires = time.Date(2030, 1, 31, 12, 0, 0, 0, time.UTC)
	token.LogsMax = 1000
	token.AppendBytesPerSec = 2 << 20
	require.Equal(t, []string{`certificate "Order\nService"`, "active", "2030-01-31T12:00:00Z", "2 of 1,000", "2.00 MiB/s"}, tokenRow(token)[1:6])
}
