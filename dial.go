package wpd

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"strings"

	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/rpc/client"
)

// An Option changes how Dial connects.
type Option func(*dialOptions)

type dialOptions struct {
	config client.Config
	secure bool
	tls    *tls.Config
	files  certs.Files
}

// WithDialer connects with dial instead of TCP. addr is one of the addresses passed to Dial.
func WithDialer(dial func(ctx context.Context, addr string) (net.Conn, error)) Option {
	return func(o *dialOptions) { o.config.Dialer = dial }
}

// WithLogger logs broken connections. At level debug it also logs every batch, with the request id
// that the node's own log uses for it. It also gets the warnings of reads that have
// no OnWarning. By default those go to slog.Default, and nothing else is logged.
func WithLogger(l *slog.Logger) Option { return func(o *dialOptions) { o.config.Logger = l } }

// WithZone names the zone that the program runs in, as the zone setting does for a node. The client
// then reads at a node of that zone, which saves the charge for traffic between zones. While no
// node there is ready, it uses another zone. The client and its open Readers switch back
// automatically. Appends still go to each log's writer, whose preferred zone is [LogConfig].Zone.
func WithZone(zone string) Option { return func(o *dialOptions) { o.config.Zone = zone } }

// WithTLS connects with TLS. With a nil config, the nodes' certificates are verified against the
// system's root CAs.
func WithTLS(config *tls.Config) Option {
	return func(o *dialOptions) { o.secure, o.tls = true, config }
}

// WithTLSCA connects with TLS, and verifies the nodes' certificates against the CA certificates in
// a PEM file. The file is read again when it changes.
func WithTLSCA(file string) Option {
	return func(o *dialOptions) { o.secure, o.files.CA = true, file }
}

// WithClientCertificate connects with TLS, and identifies the client by a
// certificate and its key in PEM files. They are read again when they change.
func WithClientCertificate(certFile, keyFile string) Option {
	return func(o *dialOptions) { o.secure, o.files.Cert, o.files.Key = true, certFile, keyFile }
}

// WithToken sends a token's secret with every call. Without TLS, Dial refuses any non-loopback
// address with ErrInvalid.
func WithToken(secret string) Option { return func(o *dialOptions) { o.config.Token = secret } }

// WithTokenFile is like WithToken, but uses the first token in a file, in which # begins a comment.
// The file is read again when it changes. If it has a new token by the time the old one expires or
// is revoked, Readers and Writers keep working.
func WithTokenFile(file string) Option { return func(o *dialOptions) { o.config.TokenFile = file } }

// Dial connects to a log service. addrs lists its nodes as host:port, separated by commas; the
// first that answers is used. ctx bounds only the dialling. Errors: ErrInvalid (an address, the
// zone, or a node that is too old), ErrUnavailable (no node answers; it gives the reason for each address),
// ErrNotAllowed (TLS fails, or the token is not accepted; it names the cause).
//
// The client reconnects after a broken connection or a restart of the service. A call that
// certainly had no effect is retried for a while, and then fails with ErrUnavailable. A call that
// changes something and was already sent fails with ErrUncertain. Writers and Readers resume
// automatically. If a different cluster ever answers at an address, every call fails with a
// *WrongClusterError, because the same log ids refer to other logs there.
func Dial(ctx context.Context, addrs string, opts ...Option) (*Client, error) {
	o := makeOptions(opts)
	for addr := range strings.SplitSeq(addrs, ",") {
		if addr = strings.TrimSpace(addr); addr != "" {
			o.config.Addrs = append(o.config.Addrs, addr)
		}
	}
	if o.secure {
		source, err := certs.Load(o.files, certs.Client, o.config.Logger)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
		}
		o.config.TLS = func() *tls.Config { return source.ClientConfig(o.tls) }
	}
	o.config.CallerLimitsBytes = true
	s, err := client.Dial(ctx, o.config)
	if err != nil {
		return nil, err
	}
	c := NewClient(s, s.Close)
	c.logger = cmp.Or(o.config.Logger, slog.Default())
	return c, nil
}
