package securitycmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// setFlags are the flags of wpd token set.
type setFlags struct {
	change       wpd.TokenChange
	expires      string
	appendRate   cmdline.ByteSize
	logsMax      uint64
	passwordFile string
	askPassword  bool
}

func newTokenSetCommand() *cobra.Command {
	var s setFlags
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Change a token's grants, expiry, quotas or password",
		Long: `Change a token. Its secret stays, and so does all that no flag names. Within 5 s the change
applies at all nodes: open calls that have lost their permission end, and the others go on.
A new password ends the connections that logged in with the old one.

--add and --remove keep what others change at the same time. --allow replaces all grants,
and prints those that it drops. With --if-version, a change is refused if the token has
changed since wpd token list -o json showed that version.`,
		Example: `  wpd token set shop --add 'read:prices/*' --remove 'append:orders/*'
  wpd token set shop --allow 'read:orders/*' --if-version 3
  wpd token set shop --expires never --append-rate 20MiB
  wpd token set billing --password-file new.txt`,
		Args: cobra.ExactArgs(1),
	}
	f := cmd.Flags()
	f.StringArrayVar(&s.change.Add, "add", nil, "a `grant` to add; repeat the flag for more")
	f.StringArrayVar(&s.change.Remove, "remove", nil, "a `grant`, or some of its permissions, to remove; repeat the flag for more")
	f.StringArrayVar(&s.change.Allow, "allow", nil, "replace all grants by this `grant`; repeat the flag for more")
	f.Uint64Var(&s.change.IfVersion, "if-version", 0, "refuse the change unless the token has this version")
	f.StringVar(&s.expires, "expires", "", "how long the token is valid from now, such as 30d, or until when, such as 2030-01-31, or never")
	f.Var(&s.appendRate, "append-rate", "bytes per second that each node takes from the token (0: no limit)")
	f.Uint64Var(&s.logsMax, "max-logs", 0, "how many logs created by the token may exist (0: no limit)")
	f.StringVar(&s.passwordFile, "password-file", "", "read a new password from this `file`; - is stdin")
	f.BoolVar(&s.askPassword, "ask-password", false, "ask for a new password at the terminal")
	refuseRepeats(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := s.resolve(cmd); err != nil {
			return err
		}
		return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			if err := s.resolveExpires(cmd); err != nil { // again, because connecting has taken time
				return err
			}
			err := setToken(ctx, cmd, c, args[0], s.change)
			if errors.Is(err, wpd.ErrNotFound) || errors.Is(err, wpd.ErrUncertain) || errors.As(err, new(*wpd.StaleError)) {
				return exit.Advise(err, "wpd token list --all -o json shows the tokens as they are now")
			}
			return err
		})
	}
	return cmd
}

// resolve completes s.change.
func (s *setFlags) resolve(cmd *cobra.Command) (err error) {
	f, c := cmd.Flags(), &s.change
	switch {
	case !slices.ContainsFunc([]string{"add", "remove", "allow", "expires", "append-rate", "max-logs", "password-file", "ask-password"}, f.Changed):
		return exit.Usagef(cmd, "nothing to change: give for example --add 'read:orders/*' or --expires 30d")
	case len(c.Allow) > 0 && len(c.Add)+len(c.Remove) > 0:
		return exit.Usagef(cmd, "--allow replaces all grants, so it excludes --add and --remove")
	case f.Changed("if-version") && c.IfVersion == 0:
		return exit.Usagef(cmd, "--if-version is 0; versions begin at 1")
	case s.askPassword && f.Changed("password-file"):
		return exit.Usagef(cmd, "give either --ask-password or --password-file")
	}
	if err := errors.Join(checkGrants(c.Add), checkGrants(c.Remove), checkGrants(c.Allow)); err != nil {
		return exit.UsageError(cmd, err)
	}
	if err := s.resolveExpires(cmd); err != nil {
		return err
	}
	cmdline.SayZone(cmd, "expires")
	if f.Changed("append-rate") {
		c.AppendBytesPerSec = new(uint64(s.appendRate))
	}
	if f.Changed("max-logs") {
		c.LogsMax = &s.logsMax
	}
	if s.askPassword || f.Changed("password-file") {
		c.Password, err = cmdline.ReadPassword(cmd, s.passwordFile)
	}
	return err
}

func (s *setFlags) resolveExpires(cmd *cobra.Command) error {
	if !cmd.Flags().Changed("expires") {
		return nil
	}
	lifetime, err := cmdline.ParseExpires(s.expires, time.Now())
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	s.change.Lifetime = &lifetime
	return nil
}

func setToken(ctx context.Context, cmd *cobra.Command, c *wpd.Client, name string, change wpd.TokenChange) error {
	var replaced []string
	if len(change.Allow) > 0 {
		tokens, err := c.Tokens(ctx)
		if err != nil {
			return err
		}
		var version uint64 // the server says what is wrong with a token that is not listed
		if i := slices.IndexFunc(tokens, func(t wpd.Token) bool { return t.Name == name }); i >= 0 {
			replaced, version = tokens[i].Allow, tokens[i].Version
		}
		if change.IfVersion == 0 {
			change.IfVersion = max(version, 1)
		}
	}
	t, err := c.SetToken(ctx, name, change)
	if err != nil {
		return err
	}
	result := struct {
		tokenJSON
		Dropped     []string `json:"dropped,omitempty"` // by --allow
		NewPassword bool     `json:"new_password,omitempty"`
	}{makeTokenJSON(t, ""), slices.DeleteFunc(replaced, func(grant string) bool { return slices.Contains(t.Allow, grant) }), change.Password != ""}
	return output.Result(cmd, result, func(io.Writer, output.Ink) error {
		text := fmt.Sprintf("changed token %s: it is %s, has version %d, and may %s\n", t.Name, t.State, t.Version, strings.Join(t.Allow, " "))
		if result.NewPassword {
			text += "changed the password; connections that logged in with the old one end\n"
		}
		if len(result.Dropped) > 0 {
			text += "dropped " + strings.Join(result.Dropped, " ") + "\n"
		}
		_, err := io.WriteString(cmd.ErrOrStderr(), text)
		return err
	})
}
