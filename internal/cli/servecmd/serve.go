package servecmd

import (
	"github.com/spf13/cobra"
)

// NewCommand returns wpd serve.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a server",
		Long: `Run a server: one node with a bucket and a data directory. It serves wpd's command
line and programs that call wpd.Dial. With --join, --bootstrap-expect or --bootstrap
it is part of a cluster, whose nodes take over from each other.

Each setting comes from the first of these that has it: a flag (--data-dir), a
variable (WPD_DATA_DIR), the file named by --config (data_dir), the default.
wpd config show prints the result, and docs/reference/configuration.md explains every setting.

The server logs to stderr, and prints "ready" there once it serves. SIGTERM or an
interrupt shuts it down within --close-timeout, with exit code 0: it refuses new
requests, answers the accepted ones, flushes, and seals its chain. A second signal
stops it immediately, and the next start seals the chain.

SIGHUP reloads the certificates, keys and root tokens, and log_level in the file. The
server logs which other changed settings need a restart.`,
		Example: `  wpd serve --bucket file:///var/lib/wpd/objects --data-dir /var/lib/wpd/node
  wpd serve --config /etc/wpd/wpd.yaml --log-format json
  wpd serve --config /etc/wpd/wpd.yaml --join n1:7072,n2:7072,n3:7072 --bootstrap-expect 3
  WPD_BUCKET='s3://wpd?region=eu-central-1' wpd serve --data-dir /var/lib/wpd/node`,
	}
	BindServe(cmd)
	return cmd
}
