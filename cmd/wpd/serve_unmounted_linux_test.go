package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
)

func TestStatelessNodeFoundsNothingOnABareMountPoint(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("/etc/fstab"); err != nil {
		t.Skipf("it needs a file to mount its own table on: %v", err)
	}
	out, err := clitest.RunIsolated(t, `
mkdir volume journals
printf 'none %s tmpfs noauto 0 0\n' "$PWD/volume" "$PWD/journals" >fstab
mount --bind fstab /etc/fstab
timeout 60 wpd serve --stateless --bucket "$PWD/volume" || echo "refused with $?"
test -z "$(ls -A volume)"

mount -t tmpfs none volume
wpd serve --stateless --bucket "$PWD/volume" --journal-buckets "$PWD/journals/a" &
until wpd log create first; do jobs %%; sleep 0.1; done
kill $!
wait $!
test -z "$(ls -A journals)"
`)
	require.NoError(t, err, "%s", out)
	require.Contains(t, out, "refused with 2")
	require.Contains(t, out, "/etc/fstab and is not mounted")
}
