package securitycmd

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// NewContextCommand returns wpd context.
func NewContextCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "context",
		Short: "Save addresses and credentials under a name",
		Long: `A context holds the addresses of a cluster and the paths of its authority, token and
client certificate. Commands use the one named by --context or WPD_CONTEXT, or else
the current one. Flags and variables override its parts. If --addr or WPD_ADDR names
a server that the context does not, only --context makes a command use it.

Contexts are kept in wpd/contexts.json in the user's configuration directory, or in
the file that WPD_CONTEXTS_FILE names. That file holds no secrets.`,
		Example: `  wpd context add prod --addr n1:7070,n2:7070 --tls-ca ca.crt --token-file app.token
  wpd context use prod`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newContextAddCommand(), newContextUseCommand(), newContextListCommand(), newContextRemoveCommand())
	return cmd
}

var contextName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

func newContextAddCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "add NAME --addr HOST:PORT",
		Short:   "Save a context",
		Long:    `Save a new context. The command checks the files, but connects to no server.`,
		Example: `  wpd context add prod --addr n1:7070,n2:7070 --tls-ca ca.crt --token-file app.token`,
		Args:    cobra.ExactArgs(1),
	}
	connect.AddContextFlags(cmd)
	return changeContexts(cmd, func(all *connect.Contexts, name string) (string, error) {
		if !contextName.MatchString(name) {
			return "", exit.Usagef(cmd, "the name is %q; want 1 to 64 of A-Z a-z 0-9 . _ -, starting with a letter or digit", name)
		}
		if _, ok := all.All[name]; ok {
			return "", exit.Advise(fmt.Errorf("context %q: %w", name, fs.ErrExist), "wpd context remove "+name)
		}
		x, err := connect.NewContext(cmd)
		all.All[name] = x
		return "added context " + name + "; to make it the current one: wpd context use " + name, err
	})
}

func newContextUseCommand() *cobra.Command {
	var none bool
	cmd := &cobra.Command{
		Use:   "use NAME",
		Short: "Choose the current context",
		Long:  `Make a context the current one, which commands use by default.`,
		Example: `  wpd context use prod
  wpd context use --none`,
		Args: func(cmd *cobra.Command, args []string) error {
			if none {
				return cobra.NoArgs(cmd, args)
			}
			return cobra.ExactArgs(1)(cmd, args)
		},
	}
	cmd.Flags().BoolVar(&none, "none", false, "use no context by default")
	return changeContexts(cmd, func(all *connect.Contexts, name string) (string, error) {
		if all.Current = name; none {
			return "there is no current context", nil
		}
		_, err := all.Find(name)
		return "the current context is " + name, err
	})
}

func newContextRemoveCommand() *cobra.Command {
	return changeContexts(&cobra.Command{
		Use:     "remove NAME",
		Short:   "Remove a context",
		Long:    `Remove a context. The files that it names stay.`,
		Example: `  wpd context remove prod`,
		Args:    cobra.ExactArgs(1),
	}, func(all *connect.Contexts, name string) (string, error) {
		_, err := all.Find(name)
		if delete(all.All, name); all.Current == name {
			all.Current = ""
		}
		return "removed context " + name, err
	})
}

// changeContexts makes cmd save what change does to the contexts, unless that fails.
// change returns what to tell the user.
func changeContexts(cmd *cobra.Command, change func(all *connect.Contexts, name string) (string, error)) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		all, err := connect.LoadContexts()
		if err != nil {
			return err
		}
		said, err := change(all, cmd.Flags().Arg(0))
		if err != nil {
			return err
		}
		if err := all.Save(); err != nil {
			return err
		}
		if output.WantsObjects(cmd) {
			return output.Object(cmd, contextsJSON(all))
		}
		_, err = fmt.Fprintln(cmd.ErrOrStderr(), said)
		return err
	}
	return cmd
}

type contextJSON struct {
	Name    string `json:"name"`
	Current bool   `json:"current"`
	connect.Context
}

func contextsJSON(all *connect.Contexts) []contextJSON {
	list := []contextJSON{}
	for _, name := range all.Names() {
		list = append(list, contextJSON{name, name == all.Current, all.All[name]})
	}
	return list
}

func newContextListCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the contexts",
		Long:    `List the contexts. A star marks the current one.`,
		Example: `  wpd context list -o json`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := connect.LoadContexts()
			if err != nil {
				return err
			}
			list := contextsJSON(all)
			return output.Result(cmd, list, func(w io.Writer, ink output.Ink) error {
				var rows [][]string
				for _, x := range list {
					current, authority := "", "no TLS"
					if x.Current {
						current = "*"
					}
					if x.Secure() {
						authority = cmp.Or(x.CA, "the system's")
					}
					rows = append(rows, []string{x.Name, current, strings.Join(x.Addrs, ","), authority, cmp.Or(x.TokenFile, x.Cert, "none")})
				}
				return output.Table(w, ink, []output.Column{
					{Title: "NAME", Left: true}, {Title: "CURRENT", Left: true}, {Title: "ADDRESSES", Left: true}, {Title: "AUTHORITY", Left: true}, {Title: "CREDENTIAL", Left: true},
				}, rows)
			})
		},
	}
}
