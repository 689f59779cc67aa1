package securitycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/security/auth"
)

// NewTokenCommand returns wpd token.
func NewTokenCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "token",
		Aliases: []string{"tokens"},
		Short:   "Create, change, list and revoke tokens",
		Long: `Create, change, list and revoke tokens. A server with TLS needs a token or a mapped client
certificate for every call. These commands need the permission admin; the first token
with it is the one in the server's --root-token-file.`,
		Example: `  wpd token create shop --allow 'read,append:orders/*' --expires 30d > shop.token
  wpd token list
  wpd token revoke shop`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newTokenCreateCommand(), newTokenSetCommand(), newTokenListCommand(), newTokenRevokeCommand(), newTokenResumeCommand())
	for _, sub := range cmd.Commands() {
		connect.AddFlags(sub)
	}
	return cmd
}

type tokenJSON struct {
	Name              string         `json:"name"`
	Secret            string         `json:"secret,omitempty"` // only from create
	Allow             []string       `json:"allow"`
	ClientCertificate bool           `json:"client_certificate"`
	State             wpd.TokenState `json:"state"`
	Created           time.Time      `json:"created"`
	Expires           time.Time      `json:"expires,omitzero"`
	AppendBytesPerSec uint64         `json:"append_bytes_per_sec"` // 0: no limit
	LogsMax           uint64         `json:"logs_max"`             // 0: no limit
	Logs              uint64         `json:"logs"`
	Certificate       string         `json:"certificate,omitempty"`
	User              string         `json:"user,omitempty"`
	Claim             string         `json:"claim,omitempty"`
	Version           uint64         `json:"version,omitempty"`
}

func makeTokenJSON(t wpd.Token, secret string) tokenJSON {
	return tokenJSON{t.Name, secret, t.Allow, t.ClientCertificate, t.State, t.Created, t.Expires, t.AppendBytesPerSec, t.LogsMax, t.Logs, t.Certificate, t.User, t.Claim, t.Version}
}

func newTokenCreateCommand() *cobra.Command {
	var config wpd.TokenConfig
	var appendRate cmdline.ByteSize
	cmd := &cobra.Command{
		Use:   "create NAME --allow GRANT...",
		Short: "Create a token and print its secret",
		Long: `Create a token, and print its secret alone on stdout. The secret cannot be shown again.
With --certificate, --client-cert, --user or --claim, the token has no secret: it gives its
permissions to client certificates, to Kafka clients that log in with a password by SCRAM or
PLAIN, or to OIDC tokens from the servers' --oidc-issuer.

--certificate takes one name, such as 'Order Service', and not a distinguished name such as
'CN=Order Service,O=Shop'. A certificate whose names match two tokens is refused. So a new
token cuts off a certificate that already matches another token by another of its names.

A grant is PERMISSIONS:LOG, or PERMISSIONS:PREFIX* for all logs whose names begin so.
What no grant allows is denied. The permissions are:
  create    create logs
  append    append entries
  read      read entries, and see cursors
  cursor    open, commit, set and delete cursors; a consumer needs read too
  trim      trim logs, set and release holds, and store and delete snapshots
  delete    delete logs
  describe  see logs, topics and consumer groups with their lag, but no entries
  admin     all of the above, and change settings; without a log, everything
  metrics   read metrics and status; takes no log

group and transaction take the name of a Kafka consumer group or a transactional id in
the place of a log.`,
		Example: `  wpd token create shop --allow 'read,append:orders/*' --allow read:prices --expires 30d
  wpd token create worker --allow read,cursor:jobs
  wpd token create tenant --allow 'admin:tenant/*' --max-logs 100 --append-rate 10MiB
  wpd token create prometheus --allow metrics
  wpd token create monitor --allow 'describe:*'
  wpd token create orders --certificate 'Order Service' --allow 'append:orders/*'
  wpd token create billing --user billing --password-file billing.txt --allow read:clicks
  wpd token create analysts --claim 'groups=Data Analysts' --allow 'read:*'`,
		Args: cobra.ExactArgs(1),
	}
	f := cmd.Flags()
	f.StringArrayVar(&config.Allow, "allow", nil, "a `grant`, such as 'read,append:orders/*'; repeat the flag for more")
	expires := f.String("expires", "", "how long the token is valid, such as 12h or 30d, or until when, such as 2030-01-31 (default: for ever)")
	f.BoolVar(&config.ClientCertificate, "client-cert", false, "make no secret; give the permissions to client certificates named NAME")
	f.StringVar(&config.Certificate, "certificate", "", "make no secret; give the permissions to client certificates with exactly this `subject` as common name, DNS name or URI")
	f.StringVar(&config.User, "user", "", "make no secret; give the permissions to the Kafka user of this `name`, and ask for its password")
	f.StringVar(&config.Claim, "claim", "", "make no secret; give the permissions to OIDC tokens with this `claim`, such as groups=billing or realm_access.roles=billing")
	passwordFile := f.String("password-file", "", "read the user's password from this `file`; - is stdin. The user is NAME unless --user is given")
	f.Var(&appendRate, "append-rate", "bytes per second that each node takes from the token (0: no limit)")
	f.Uint64Var(&config.LogsMax, "max-logs", 0, "how many logs created by the token may exist (0: no limit)")
	refuseRepeats(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(config.Allow) == 0 {
			return exit.Usagef(cmd, "no --allow: a token needs a grant, for example --allow 'read,append:orders/*'")
		}
		lifetime := func() (err error) {
			if f.Changed("expires") {
				config.Lifetime, err = cmdline.ParseExpires(*expires, time.Now())
			}
			return err
		}
		if err := lifetime(); err != nil {
			return exit.UsageError(cmd, err)
		}
		cmdline.SayZone(cmd, "expires")
		if err := checkGrants(config.Allow); err != nil {
			return exit.UsageError(cmd, err)
		}
		if err := resolveLogin(cmd, args[0], *passwordFile, &config); err != nil {
			return err
		}
		config.AppendBytesPerSec = uint64(appendRate)
		return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			if err := lifetime(); err != nil { // again, because connecting has taken time
				return exit.UsageError(cmd, err)
			}
			t, secret, err := c.CreateToken(ctx, args[0], config)
			if err == nil {
				err = printNewToken(cmd, t, secret)
			}
			if errors.Is(err, wpd.ErrUncertain) && config.Certificate+config.User+config.Claim != "" {
				return exit.Advise(err, "wpd token list shows whether the token was created")
			}
			if errors.Is(err, wpd.ErrUncertain) || err != nil && t.Name != "" {
				return exit.Advise(err, "the secret is lost: wpd token revoke "+args[0]+", then create it again")
			}
			return err
		})
	}
	return cmd
}

// checkGrants also puts the permissions into lower case.
func checkGrants(grants []string) error {
	for i, grant := range grants {
		permissions, _, _ := strings.Cut(grant, ":") // the names of logs keep their case
		grants[i] = strings.ToLower(permissions) + grant[len(permissions):]
		if _, err := auth.ParseGrant(grants[i]); err != nil {
			return err
		}
	}
	return nil
}

// resolveLogin checks the flags that take the place of a secret, and reads the password.
func resolveLogin(cmd *cobra.Command, name, passwordFile string, config *wpd.TokenConfig) (err error) {
	f := cmd.Flags()
	cmdline.WarnOfInvisible(cmd, "--user", config.User)
	cmdline.WarnOfInvisible(cmd, "--certificate", config.Certificate)
	cmdline.WarnOfInvisible(cmd, "--claim", config.Claim)
	hasUser, hasSubject := f.Changed("user") || f.Changed("password-file"), f.Changed("certificate")
	switch {
	case f.Changed("claim") && (hasUser || hasSubject || config.ClientCertificate):
		return exit.Usagef(cmd, "--claim excludes --certificate, --client-cert and a user with a password")
	case f.Changed("claim"):
		if err := auth.CheckClaim(config.Claim); err != nil {
			return exit.UsageError(cmd, err)
		}
	case hasUser && hasSubject, config.ClientCertificate && (hasUser || hasSubject):
		return exit.Usagef(cmd, "give only one of --certificate, --client-cert and a user with a password")
	case hasSubject && config.Certificate == "":
		return exit.Usagef(cmd, "--certificate is empty; want a common name, a DNS name or a URI")
	case f.Changed("user") && config.User == "":
		return exit.Usagef(cmd, "--user is empty; want the name with which the Kafka client logs in")
	case hasUser:
		config.User = cmp.Or(config.User, name)
		config.Password, err = cmdline.ReadPassword(cmd, passwordFile)
	}
	return err
}

func printNewToken(cmd *cobra.Command, t wpd.Token, secret string) error {
	return output.Result(cmd, makeTokenJSON(t, secret), func(w io.Writer, _ output.Ink) error {
		if t.ClientCertificate {
			_, err := fmt.Fprintf(cmd.ErrOrStderr(), "client certificates named %s may now %s\n", cmp.Or(t.Certificate, t.Name), strings.Join(t.Allow, " "))
			return err
		}
		if t.Claim != "" {
			_, err := fmt.Fprintf(cmd.ErrOrStderr(), "OIDC tokens with the claim %q may now %s\n", t.Claim, strings.Join(t.Allow, " "))
			return err
		}
		if t.User != "" {
			_, err := fmt.Fprintf(cmd.ErrOrStderr(), "Kafka user %q may now %s\n", t.User, strings.Join(t.Allow, " "))
			return err
		}
		if _, err := fmt.Fprintln(w, secret); err != nil {
			return err
		}
		_, err := fmt.Fprintf(cmd.ErrOrStderr(), "created token %s; its secret cannot be shown again\n", t.Name)
		return err
	})
}

func newTokenListCommand() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List tokens",
		Long:    `List the tokens with their state, expiry, quotas and grants. Secrets are not stored.`,
		Example: `  wpd token list
  wpd token list --all -o json`,
		Args: cobra.NoArgs,
	}
	cmd.Flags().BoolVar(&all, "all", false, "list revoked tokens too")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			tokens, err := c.Tokens(ctx)
			if err != nil {
				return err
			}
			objects, rows := []tokenJSON{}, [][]string{}
			for _, t := range tokens {
				if all || t.State != wpd.TokenRevoked {
					objects, rows = append(objects, makeTokenJSON(t, "")), append(rows, tokenRow(t))
				}
			}
			return output.Result(cmd, objects, func(w io.Writer, ink output.Ink) error {
				return output.Table(w, ink, []output.Column{
					{Title: "NAME", Left: true}, {Title: "KIND", Left: true}, {Title: "STATE", Left: true}, {Title: "EXPIRES", Left: true},
					{Title: "LOGS"}, {Title: "APPEND RATE"}, {Title: "ALLOW", Left: true},
				}, rows)
			})
		})
	}
	return cmd
}

func tokenRow(t wpd.Token) []string {
	kind, expires, logs, rate := "secret", "never", output.Count(t.Logs), "-"
	switch {
	case t.User != "":
		kind = fmt.Sprintf("user %q", t.User)
	case t.Claim != "":
		kind = fmt.Sprintf("claim %q", t.Claim)
	case t.Certificate != "":
		kind = fmt.Sprintf("certificate %q", t.Certificate)
	case t.ClientCertificate:
		kind = "certificate"
	}
	if !t.Expires.IsZero() {
		expires = t.Expires.Format(time.RFC3339)
	}
	if t.LogsMax != 0 {
		logs += " of " + output.Count(t.LogsMax)
	}
	if t.AppendBytesPerSec != 0 {
		rate = output.Size(int64(t.AppendBytesPerSec)) + "/s"
	}
	return []string{t.Name, kind, string(t.State), expires, logs, rate, strings.Join(t.Allow, " ")}
}

func newTokenRevokeCommand() *cobra.Command {
	return changeTokenCommand(&cobra.Command{
		Use:   "revoke NAME",
		Short: "Revoke a token",
		Long: `Revoke a token for ever. Within 5 s no node accepts it, and its open streams have
ended. The name can be used for a new token.`,
		Example: `  wpd token revoke shop`,
	}, "revoked", (*wpd.Client).RevokeToken)
}

func newTokenResumeCommand() *cobra.Command {
	return changeTokenCommand(&cobra.Command{
		Use:   "resume NAME",
		Short: "Make a token valid again after a recovery",
		Long: `Make a suspended token valid again. A recovery and wpd cluster snapshot restore suspend all
tokens, because their metadata may be older than a revocation. Resume only tokens that were
not revoked.`,
		Example: `  wpd token resume shop`,
	}, "resumed", (*wpd.Client).ResumeToken)
}

func changeTokenCommand(cmd *cobra.Command, done string, change func(*wpd.Client, context.Context, string) error) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			switch err := change(c, ctx, args[0]); {
			case errors.Is(err, wpd.ErrNotFound), errors.Is(err, wpd.ErrUncertain):
				return exit.Advise(err, "wpd token list --all shows the tokens and their states")
			case err != nil:
				return err
			}
			return output.Result(cmd, map[string]any{"name": args[0], done: true}, func(io.Writer, output.Ink) error {
				_, err := fmt.Fprintf(cmd.ErrOrStderr(), "%s token %s\n", done, args[0])
				return err
			})
		})
	}
	return cmd
}
