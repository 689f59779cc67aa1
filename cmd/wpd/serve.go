package main

import (
	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/daemon"
)

func newServeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a server",
		Long: `Run a server: one node on a bucket and a data directory, for wpd's command line
and for programs that call wpd.Dial. With --join, --bootstrap-expect or --bootstrap it
is one of several, which take over from each other.

Each setting is taken from a flag, or else from a variable (--data-dir is
WPD_DATA_DIR), or else from the file that --config names (data_dir), or else it
has its default. wpd config show prints what is in effect.

It logs on stderr, and says "ready" there once it serves. SIGTERM or an interrupt
ends it in good order, within --close-timeout and with exit code 0: new work is
refused, what was taken is answered, everything is flushed, the chain is sealed.
A second signal ends it at once; then the next start seals.`,
		Example: `  wpd serve --bucket file:///var/lib/wpd/objects --data-dir /var/lib/wpd/node
  wpd serve --config /etc/wpd/wpd.yaml --log-format json
  wpd serve --config /etc/wpd/wpd.yaml --join n1:7072,n2:7072,n3:7072 --bootstrap-expect 3
  WPD_BUCKET='s3://wpd?region=eu-central-1' wpd serve --data-dir /var/lib/wpd/node`,
	}
	daemon.BindServe(cmd)
	return cmd
}
