package connect

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/rpc/client"
)

// tokenEnv holds a token's secret. There is no such flag, because other users can
// see a command line.
const tokenEnv = "WPD_TOKEN"

// Credentials say how a command secures its connections and identifies itself.
type Credentials struct {
	TLS       bool   `json:"tls,omitempty"` // implied by each of the next three
	CA        string `json:"tls_ca,omitempty"`
	Cert      string `json:"tls_cert,omitempty"`
	Key       string `json:"tls_key,omitempty"`
	TokenFile string `json:"token_file,omitempty"`
}

// fileFlag is a flag of Credentials that names a file.
type fileFlag struct {
	name, help string
	path       *string
}

func (c *Credentials) files() []fileFlag {
	return []fileFlag{
		{"tls-ca", "connect with TLS, and trust the authorities in this `file`", &c.CA},
		{"tls-cert", "`file` with the client's certificate", &c.Cert},
		{"tls-key", "`file` with the key of the client's certificate", &c.Key},
		{"token-file", "`file` with the token", &c.TokenFile},
	}
}

func (f fileFlag) env() string { return "WPD_" + strings.ToUpper(strings.ReplaceAll(f.name, "-", "_")) }

// Secure reports whether connections use TLS.
func (c Credentials) Secure() bool { return c.TLS || c.CA != "" || c.Cert != "" || c.Key != "" }

// AddCredentialFlags adds the flags of Credentials, and --context.
func AddCredentialFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.String("context", "", "use the addresses and credentials of this context (default $"+contextEnv+", or else the current one)")
	f.Bool("tls", false, "connect with TLS, and trust the system's authorities (default $WPD_TLS)")
	for _, file := range new(Credentials).files() {
		env := "$" + file.env()
		if file.name == "token-file" {
			env = "the token in $" + tokenEnv + ", or else " + env
		}
		f.String(file.name, "", file.help+" (default "+env+")")
	}
}

// Named reports whether the command line names a server.
func Named(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("addr") || cmd.Flags().Changed("context")
}

// readCredentials overrides those of the context with variables, and those with flags.
func (t *Target) readCredentials(cmd *cobra.Command) error {
	f, c := cmd.Flags(), &t.credentials
	for _, file := range c.files() {
		flag, _ := f.GetString(file.name)
		if flag == "" && f.Changed(file.name) {
			return exit.Usagef(cmd, "--%s is empty; want a file", file.name)
		}
		*file.path = cmp.Or(flag, os.Getenv(file.env()), *file.path)
	}
	if v := os.Getenv("WPD_TLS"); v != "" {
		on, err := strconv.ParseBool(v)
		if err != nil {
			return exit.Usagef(cmd, "WPD_TLS is %q; want true or false", v)
		}
		c.TLS = on
	}
	if f.Changed("tls") {
		if c.TLS, _ = f.GetBool("tls"); !c.TLS { // for a plain server, whatever the environment says
			if f.Changed("tls-ca") || f.Changed("tls-cert") || f.Changed("tls-key") {
				return exit.Usagef(cmd, "--tls=false excludes --tls-ca, --tls-cert and --tls-key")
			}
			*c = Credentials{TokenFile: c.TokenFile}
		}
	}
	if text := os.Getenv(tokenEnv); strings.TrimSpace(text) != "" && !f.Changed("token-file") {
		tokens, err := certs.ParseTokens([]byte(text), 1) // it is often a file's content
		if err != nil {
			return exit.Usagef(cmd, "%s: %v", tokenEnv, err)
		}
		t.token, c.TokenFile = tokens[0], ""
	}
	if err := t.load(); err != nil {
		return exit.UsageError(cmd, err)
	}
	return nil
}

// load reads the files of the credentials.
func (t *Target) load() (err error) {
	c := t.credentials
	if c.TokenFile != "" {
		file, err := certs.LoadToken(c.TokenFile, nil)
		if err != nil {
			return err
		}
		t.token = file.Token()
	}
	if c.Secure() {
		t.certs, err = certs.Load(certs.Files{Cert: c.Cert, Key: c.Key, CA: c.CA}, certs.Client, nil)
	}
	return err
}

// ClientConfig is the configuration of a client of the target.
func (t Target) ClientConfig(ctx context.Context) client.Config {
	c := client.Config{Addrs: t.List(), Token: t.token, Zone: os.Getenv(zoneEnv), Dialer: dialerOf(ctx)}
	if file := t.credentials.TokenFile; certs.Rereadable(file) {
		c.Token, c.TokenFile = "", file
	}
	if t.certs != nil {
		c.TLS = func() *tls.Config { return t.certs.ClientConfig(nil) }
	}
	return c
}

// At returns the target with its credentials and another address.
func (t Target) At(addr string) Target {
	t.Addrs = addr
	return t
}

// Flags lead a child process to the same servers. It inherits the variables.
func (t Target) Flags() []string {
	flags := []string{"--addr", t.Addrs, "--tls=" + strconv.FormatBool(t.credentials.Secure())}
	for _, file := range t.credentials.files() {
		if *file.path != "" {
			flags = append(flags, "--"+file.name, *file.path)
		}
	}
	return flags
}

// Get requests a path from the HTTP listener at addr, which must be that of the
// target's first server: its certificate is verified for that server's host.
func (t Target) Get(ctx context.Context, addr, path string) (*http.Response, error) {
	scheme, transport := "http", &http.Transport{DisableKeepAlives: true}
	if t.certs != nil {
		scheme, transport.TLSClientConfig = "https", t.certs.ClientConfig(nil)
		transport.TLSClientConfig.ServerName, _, _ = net.SplitHostPort(t.List()[0])
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+addr+path, nil)
	if err != nil {
		return nil, err
	}
	if t.token != "" {
		if t.certs == nil && !certs.IsLoopback(addr) {
			return nil, fmt.Errorf("%s: %w", addr, certs.ErrPlainToken)
		}
		r.Header.Set("Authorization", "Bearer "+t.token)
	}
	return transport.RoundTrip(r) // follows no redirect, which could carry the token elsewhere
}

// AdviseTLS adds what the user may try to an error that TLS caused.
func AdviseTLS(err error) error {
	says := func(causes ...error) bool { // a server's error arrives as text
		return err != nil && slices.ContainsFunc(causes, func(c error) bool { return strings.Contains(err.Error(), c.Error()) })
	}
	switch {
	case errs.Has[tls.RecordHeaderError](err):
		return exit.Advise(err, "check the address; for a server without TLS: --tls=false")
	case errs.Has[*certs.RefusedError](err):
		return exit.Advise(err, "give the server's authority with --tls-ca, and dial a host that its certificate names; renew an expired certificate")
	case says(certs.ErrPlain, certs.ErrPlainToken):
		return exit.Advise(err, "--tls-ca FILE or WPD_TLS_CA; or --tls, if the system trusts the server's authority")
	case errors.Is(err, wpd.ErrNotAllowed) && says(certs.ErrClientCertificate):
		return exit.Advise(err, "a valid certificate from wpd cert client NAME, or from an authority in the server's --tls-client-ca")
	}
	return err
}
