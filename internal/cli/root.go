package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/appendcmd"
	"github.com/wpd-io/wpd/internal/cli/backupcmd"
	"github.com/wpd-io/wpd/internal/cli/bench"
	"github.com/wpd-io/wpd/internal/cli/clustercmd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/demo"
	"github.com/wpd-io/wpd/internal/cli/doctorcmd"
	"github.com/wpd-io/wpd/internal/cli/exportcmd"
	"github.com/wpd-io/wpd/internal/cli/gccmd"
	"github.com/wpd-io/wpd/internal/cli/logcmd"
	"github.com/wpd-io/wpd/internal/cli/mirrorcmd"
	"github.com/wpd-io/wpd/internal/cli/pgcmd"
	"github.com/wpd-io/wpd/internal/cli/readcmd"
	"github.com/wpd-io/wpd/internal/cli/securitycmd"
	"github.com/wpd-io/wpd/internal/cli/servecmd"
	"github.com/wpd-io/wpd/internal/cli/statuscmd"
	"github.com/wpd-io/wpd/internal/cli/subscriptioncmd"
	"github.com/wpd-io/wpd/internal/cli/topiccmd"
	"github.com/wpd-io/wpd/internal/cli/verifycmd"
	_ "github.com/wpd-io/wpd/internal/security/keys/services" // for --master-key-url
)

// Run runs one command line and returns the exit code. It is a [cmdline.Program].
func Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return cmdline.Execute(ctx, New(stdin, stdout, stderr), args)
}

// New returns wpd with all its commands.
func New(stdin io.Reader, stdout, stderr io.Writer) *cobra.Command {
	root := &cobra.Command{
		Use:   "wpd",
		Short: "A write-ahead log service on object storage",
		Long: `wpd keeps named, append-only logs in an object store. It acknowledges an append once
the entry is durable there. Any client can read the entries back in order.

Data goes to stdout, everything else to stderr. With -o json, an error is the last line
of stderr: an object with error, exit_code, command, why and, if there is advice, try.

Exit codes:
  0    success
  1    unexpected error
  2    wrong usage
  3    not found
  4    conflict
  5    unavailable; nothing was done
  6    outcome unknown, or done in part
  7    data loss, or a store that would lose data
  8    over a limit
  9    not allowed
  10   a newer stateless instance has taken over the bucket
  130  interrupted`,
		Example: `  wpd dev                                  run a development server
  echo hello | wpd append greetings --create
  wpd tail greetings -n 10
  wpd demo                                 run a demo in a temporary directory
  wpd bench append                         compare append speed with the disk's`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if asked, _ := cmd.Flags().GetBool("version"); asked {
				return printVersion(cmd)
			}
			return cmd.Help()
		},
	}
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.Flags().Bool("version", false, "print the version, as wpd version does")
	cmdline.InitRoot(root)
	addGroup(root, "Logs and entries",
		logcmd.NewCommand(),
		traced(appendcmd.NewCommand()),
		readcmd.NewCommand(),
		readcmd.NewTailCommand(),
		logcmd.NewCursorCommand(),
		subscriptioncmd.NewCommand(),
		topiccmd.NewCommand(),
		topiccmd.NewGroupCommand(),
		topiccmd.NewTransactionCommand(),
		exportcmd.NewCommand(),
		gccmd.NewTrashCommand(),
	)
	addGroup(root, "Servers",
		traced(servecmd.NewDevCommand()),
		traced(servecmd.NewCommand()),
		servecmd.NewConfigCommand(),
		statuscmd.NewCommand(),
		statuscmd.NewHealthCommand(),
		statuscmd.NewStatCommand(),
	)
	addGroup(root, "Space and cost",
		gccmd.NewDuCommand(),
		gccmd.NewCommand(),
	)
	addGroup(root, "Clusters",
		clustercmd.NewCommand(),
		backupcmd.NewCommand(),
		backupcmd.NewRestoreCommand(),
		mirrorcmd.NewCommand(),
	)
	addGroup(root, "Databases",
		pgcmd.NewCommand(),
	)
	addGroup(root, "Security",
		securitycmd.NewCertCommand(),
		securitycmd.NewTokenCommand(),
		securitycmd.NewKeyCommand(),
		securitycmd.NewContextCommand(),
	)
	addGroup(root, "Trying and checking",
		demo.NewCommand(),
		bench.NewCommand(),
		doctorcmd.NewCommand(),
		verifycmd.NewCommand(),
		verifycmd.NewInspectCommand(),
	)
	root.AddCommand(
		newVersionCommand(),
		newManCommand(),
		newReferenceCommand(),
		demo.NewIngestCommand(),
		doctorcmd.NewRacerCommand(),
		doctorcmd.NewProofNodeCommand(),
	)
	addCompletionCommand(root)
	return root
}

// addGroup adds commands that help shows together.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, cmd := range commands {
		cmd.GroupID = title
	}
	root.AddCommand(commands...)
}
