package connect

import (
	"os"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestTarget(t *testing.T) {
	parse := func(t *testing.T, args ...string) (Target, error) {
		cmd := &cobra.Command{Use: "x"}
		AddFlags(cmd)
		require.NoError(t, cmd.ParseFlags(args))
		return TargetOf(cmd)
	}
	for _, c := range []struct {
		env  string
		args []string
		want Target
	}{
		{"", nil, Target{Addrs: "127.0.0.1:7070"}},
		{"a:1", nil, Target{Addrs: "a:1"}},
		{"a:1, b:2", nil, Target{Addrs: "a:1, b:2"}},
		{" ", nil, Target{Addrs: "127.0.0.1:7070"}},
		{"a:1", []string{"--addr", "b:2"}, Target{Addrs: "b:2"}},
		{"", []string{"--addr", "a:1,b:2"}, Target{Addrs: "a:1,b:2"}},
		{"", []string{"--addr", "a:1", "--addr", "b:2"}, Target{Addrs: "a:1,b:2"}},
		{"", []string{"--timeout", "3s"}, Target{Addrs: "127.0.0.1:7070", timeout: 3 * time.Second}},
		{"a:1", []string{"--bucket", "file:///o", "--data-dir", "/n"}, Target{Addrs: "a:1", Bucket: "file:///o", dataDir: "/n"}},
		{"", []string{"--bucket", "mem://"}, Target{Addrs: "127.0.0.1:7070", Bucket: "mem://"}},
	} {
		t.Setenv(AddrEnv, c.env)
		got, err := parse(t, c.args...)
		require.NoError(t, err)
		c.want.stderr = os.Stderr
		require.Equal(t, c.want, got)
	}
	for want, args := range map[string][]string{
		"--timeout is -1s":                {"--timeout", "-1s"},
		"--data-dir needs --bucket":       {"--data-dir", "/n"},
		"wpd serve --read-only":           {"--bucket", "file:///o"},
		"--bucket needs --data-dir":       {"--bucket", "file:///o"},
		"--addr and --bucket exclude":     {"--bucket", "mem://", "--addr", "a:1"},
		"--addr is empty; want HOST:PORT": {"--addr", " , "},
	} {
		_, err := parse(t, args...)
		require.ErrorContains(t, err, want)
		code, _ := exit.Classify(err)
		require.Equal(t, exit.Usage, code)
	}
	require.Equal(t, []string{"a:1", "b:2"}, Target{Addrs: "a:1, b:2"}.List())
}

func TestZoneFromEnvironment(t *testing.T) {
	t.Setenv("WPD_ZONE", "eu-west-1a")
	require.Equal(t, "eu-west-1a", Target{}.ClientConfig(t.Context()).Zone)
}
