package securitycmd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/security/certs"
)

const certYear = 365 * 24 * time.Hour

// madeFiles is what a command of wpd cert wrote.
type madeFiles struct {
	Files   []string  `json:"files"`
	Expires time.Time `json:"expires,omitzero"`
}

// NewCertCommand returns wpd cert.
func NewCertCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cert",
		Short: "Make certificates and gossip keys",
		Long: `Make an authority, certificates for nodes and clients, and gossip keys. Private keys
get the mode 0600, and no file is overwritten. Certificates of another authority work
too: docs/operations/security.md says what they must contain.`,
		Example: `  wpd cert ca --dir certs
  wpd cert node n1 --dir certs --host n1.example.com --host 10.0.0.1
  wpd cert client billing --dir certs
  wpd cert gossip --dir certs`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newCertCACommand(), newCertNodeCommand(), newCertClientCommand(), newCertGossipCommand())
	return cmd
}

func newCertCACommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ca --dir DIR",
		Short: "Make an authority",
		Long: `Write ca.crt and ca.key. Nodes and clients need ca.crt. ca.key is needed only to issue
certificates; keep it away from the nodes, because its holder can become one.`,
		Example: `  wpd cert ca --dir certs`,
		Args:    cobra.NoArgs,
	}
	lifetime := addLifetimeFlag(cmd, 10*certYear)
	return certCommand(cmd, func(dir string) (madeFiles, error) {
		ca, err := certs.NewAuthority(*lifetime)
		if err != nil {
			return madeFiles{}, err
		}
		return filesOf(ca.Pair, dir, "ca"), ca.Write(dir, "ca")
	})
}

func newCertNodeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "node NAME --dir DIR [--host HOST]...",
		Short: "Issue a node's certificate",
		Long: `Write NAME.crt and NAME.key, signed by the authority in the same directory. A node's
certificate may do everything in the cluster.`,
		Example: `  wpd cert node n1 --dir certs --host n1.example.com --host 10.0.0.1`,
	}
	hosts := cmd.Flags().StringSlice("host", nil, "DNS names and IP addresses that clients dial (default: NAME and the loopback)")
	return issueCommand(cmd, func(ca *certs.Authority, name string, lifetime time.Duration) (certs.Pair, error) {
		if !cmd.Flags().Changed("host") {
			*hosts = []string{name, "localhost", "127.0.0.1", "::1"}
		}
		return ca.Node(name, *hosts, lifetime)
	})
}

func newCertClientCommand() *cobra.Command {
	return issueCommand(&cobra.Command{
		Use:   "client NAME --dir DIR",
		Short: "Issue a client's certificate",
		Long: `Write NAME.crt and NAME.key, signed by the authority in the same directory. The
certificate may do nothing until wpd token create gives NAME permissions.`,
		Example: `  wpd cert client billing --dir certs`,
	}, (*certs.Authority).Client)
}

func newCertGossipCommand() *cobra.Command {
	return certCommand(&cobra.Command{
		Use:     "gossip --dir DIR",
		Short:   "Make a gossip key",
		Long:    `Write gossip.key, for --gossip-key-file. All nodes of a cluster need the same key.`,
		Example: `  wpd cert gossip --dir certs`,
		Args:    cobra.NoArgs,
	}, func(dir string) (madeFiles, error) {
		path := filepath.Join(dir, "gossip.key")
		return madeFiles{Files: []string{path}}, certs.WriteGossipKey(path)
	})
}

func addLifetimeFlag(cmd *cobra.Command, lifetime time.Duration) *time.Duration {
	cmd.Flags().Var((*cmdline.Duration)(&lifetime), "expires", "how long the certificate is valid, for example 90d")
	return &lifetime
}

// issueCommand makes cmd write the certificate that its argument names.
func issueCommand(cmd *cobra.Command, issue func(*certs.Authority, string, time.Duration) (certs.Pair, error)) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	lifetime := addLifetimeFlag(cmd, certYear)
	return certCommand(cmd, func(dir string) (madeFiles, error) {
		ca, err := certs.LoadAuthority(dir)
		if err != nil {
			return madeFiles{}, exit.Advise(err, "name the authority's directory with --dir, or make one: wpd cert ca")
		}
		name := cmd.Flags().Arg(0)
		pair, err := issue(ca, name, *lifetime)
		if err != nil {
			return madeFiles{}, err
		}
		return filesOf(pair, dir, name), pair.Write(dir, name)
	})
}

func filesOf(p certs.Pair, dir, name string) madeFiles {
	path := filepath.Join(dir, name)
	return madeFiles{[]string{path + ".crt", path + ".key"}, p.Expires}
}

// certCommand makes cmd write files into --dir, and name them.
func certCommand(cmd *cobra.Command, write func(dir string) (madeFiles, error)) *cobra.Command {
	cmd.Long += "\n\nRun as root, wpd cert gives new files to the directory's owner, but ca.key stays root's."
	dir := cmd.Flags().String("dir", "", "directory of the authority and the new files (required)")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *dir == "" {
			return exit.Usagef(cmd, "no directory: --dir DIR")
		}
		made, err := write(*dir)
		switch {
		case errors.Is(err, certs.ErrInvalid):
			return exit.UsageError(cmd, err)
		case errors.Is(err, fs.ErrExist):
			return exit.Advise(err, "nothing is overwritten: move the old files away first")
		case err != nil:
			return err
		}
		return output.Result(cmd, made, func(w io.Writer, _ output.Ink) error {
			line := "wrote " + strings.Join(made.Files, " and ")
			if !made.Expires.IsZero() {
				line += ", valid until " + made.Expires.Format(time.RFC3339)
			}
			_, err := fmt.Fprintln(w, line)
			return err
		})
	}
	return cmd
}
