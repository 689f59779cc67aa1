package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/base/release"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// version is what wpd version prints.
type version struct {
	release.Build
	Server *serverVersion `json:"server,omitempty"` // if one was asked
}

// serverVersion is what a server says that it was built from.
type serverVersion struct {
	Addr    string `json:"addr"`
	Version string `json:"version"`
	Commit  string `json:"commit,omitempty"`
}

// newVersionCommand returns wpd version.
func newVersionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Long:  "Print the version of this program and, with --addr, that of a server.",
		Example: `  wpd version
  wpd version --addr 127.0.0.1:7070 -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if !connect.Named(cmd) {
				return printVersion(cmd)
			}
			v := version{Build: release.ReadBuild()}
			ctx, a, done, err := connect.Admin(cmd)
			if err != nil {
				return err
			}
			defer func() { err = connect.JoinDone(err, done) }()
			t, err := connect.TargetOf(cmd)
			if err != nil {
				return err
			}
			if v.Server, err = readServerVersion(ctx, t.Addrs, a); err != nil {
				return err
			}
			return output.Result(cmd, v, v.print)
		},
	}
	connect.AddServerFlags(cmd)
	return cmd
}

func printVersion(cmd *cobra.Command) error {
	v := version{Build: release.ReadBuild()}
	return output.Result(cmd, v, v.print)
}

func readServerVersion(ctx context.Context, addr string, a interface {
	Status(ctx context.Context) (*adminv1.GetStatusResponse, error)
}) (*serverVersion, error) {
	s, err := a.Status(ctx)
	if err != nil {
		return nil, err
	}
	return &serverVersion{addr, s.GetVersion(), s.GetCommit()}, nil
}

func (v version) print(w io.Writer, _ output.Ink) error {
	_, err := fmt.Fprintf(w, "wpd %s (%s) %s %s\n", v.Version, release.CommitText(v.Commit, v.Modified), v.Go, v.Platform)
	if err == nil && v.Server != nil {
		_, err = fmt.Fprintf(w, "server %s (%s) at %s\n", v.Server.Version, release.CommitText(v.Server.Commit, false), v.Server.Addr)
	}
	return err
}
