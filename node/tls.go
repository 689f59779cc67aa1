package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/rpc"
)

// TLSConfig turns on TLS for gRPC, HTTP and Raft. The zero value is a node without
// TLS. The files are in PEM format, and are read again when they change.
type TLSConfig struct {
	// CertFile is the node's certificate, followed by any intermediates. KeyFile is
	// its private key.
	CertFile, KeyFile string
	// CAFile holds the CA certificates that verify other nodes and clients. A node that runs alone
	// needs none.
	CAFile string
	// ClientCAFile holds additional CA certificates for clients, such as a company's. These CAs cannot
	// issue a node's certificate.
	ClientCAFile string
	// Mode is TLSRequire (the default), or an intermediate mode for migrating a cluster that runs
	// without TLS. Nodes in adjacent modes work together.
	Mode string
	// MinVersion is the oldest TLS version that clients may use: "1.3" (the default) or "1.2". Nodes
	// always use 1.3 with each other.
	MinVersion string
}

// The values of TLSConfig.Mode, in the order in which a running cluster moves through them. They
// also apply to the encryption of gossip.
const (
	TLSAccept  = "accept"  // accepts connections with and without TLS, and dials without TLS
	TLSPrefer  = "prefer"  // accepts both, and dials with TLS
	TLSRequire = "require" // accepts only TLS
)

func (t *TLSConfig) on() bool {
	return t.CertFile != "" || t.KeyFile != "" || t.CAFile != "" || t.ClientCAFile != ""
}

// required reports whether the node refuses plain connections.
func (t *TLSConfig) required() bool { return t.on() && !t.transitional() }

func (t *TLSConfig) transitional() bool { return t.Mode == TLSAccept || t.Mode == TLSPrefer }

// credentials are a node's certificates and gossip keys. They secure its listeners and its
// connections to other nodes.
type credentials struct {
	cfg        *Config
	certs      *certs.Source   // nil: no TLS
	gossipKeys func() [][]byte // nil: gossip is plain
}

// load reads the certificates and the gossip keys.
func (cr *credentials) load() (err error) {
	t, x := &cr.cfg.TLS, &cr.cfg.Cluster
	switch {
	case t.Mode != "" && t.Mode != TLSRequire && !t.transitional():
		return fmt.Errorf("the TLS mode is %q, want %s, %s or %s", t.Mode, TLSAccept, TLSPrefer, TLSRequire)
	case t.transitional() && !t.on():
		return fmt.Errorf("the TLS mode %s needs a certificate and its key", t.Mode)
	case t.on() && x.on() && x.GossipKeyFile == "":
		return errors.New("TLS in a cluster needs a gossip key file, because TLS does not cover gossip")
	}
	if x.on() && x.GossipKeyFile != "" {
		if cr.gossipKeys, err = certs.LoadGossipKeys(x.GossipKeyFile, cr.cfg.Logger); err != nil {
			return err
		}
	}
	if !t.on() {
		return nil
	}
	role := certs.Server
	if x.on() {
		role = certs.Node
	}
	cr.certs, err = certs.Load(certs.Files{Cert: t.CertFile, Key: t.KeyFile, CA: t.CAFile, ClientCA: t.ClientCAFile}, role, cr.cfg.Logger)
	return err
}

// reload reads the files again, and returns the result for each kind of them.
func (cr *credentials) reload() []error {
	var errs []error
	if cr.certs != nil {
		errs = append(errs, cr.certs.Reload())
	}
	if file := cr.cfg.Cluster.GossipKeyFile; cr.gossipKeys != nil && certs.Rereadable(file) {
		_, err := certs.LoadGossipKeys(file, nil) // only a check: gossip polls the file
		errs = append(errs, err)
	}
	return errs
}

// serverTLS is for the gRPC listener; nil without TLS.
func (cr *credentials) serverTLS() func() *tls.Config {
	if cr.certs == nil {
		return nil
	}
	return cr.tlsForClients
}

// dialsTLS reports whether the node uses TLS when it connects to other nodes.
func (cr *credentials) dialsTLS() bool { return cr.certs != nil && cr.cfg.TLS.Mode != TLSAccept }

// dialer reaches the gRPC listeners of other nodes.
func (cr *credentials) dialer() rpc.Dialer {
	dial := rpc.DialTCP
	if network := cr.cfg.Network; network != nil {
		dial = network.Dial
	}
	if cr.dialsTLS() {
		return certs.DialTLS(dial, cr.certs.NodeClientConfig, "h2")
	}
	return dial
}

// memberSecurity protects Raft and gossip.
func (cr *credentials) memberSecurity() *cluster.Security {
	s := &cluster.Security{GossipKeys: cr.gossipKeys, AcceptPlain: cr.cfg.TLS.transitional(), SendPlain: cr.cfg.TLS.Mode == TLSAccept}
	if cr.certs != nil {
		s.ServerTLS, s.ClientTLS = cr.certs.NodeServerConfig, cr.certs.NodeClientConfig
	}
	return s
}

// warnOfHost tells the operator if clients cannot verify this node at the address
// that it advertises. They then reach its logs only through other nodes.
func (cr *credentials) warnOfHost(grpcAddr string) {
	host, _, err := net.SplitHostPort(grpcAddr)
	if cr.certs == nil || err != nil {
		return
	}
	if err := cr.certs.Leaf().VerifyHostname(host); err != nil {
		cr.cfg.Logger.Warn("clients will refuse this node's certificate at its advertised address", "addr", grpcAddr, "err", err)
	}
}

// secureHTTP returns the listener that s must serve.
func (cr *credentials) secureHTTP(s *http.Server, l net.Listener) net.Listener {
	switch {
	case cr.certs == nil:
		return l
	case cr.cfg.TLS.required(): // net/http then tells a plain client what is wrong
		return tls.NewListener(l, &tls.Config{
			SessionTicketsDisabled: true,
			GetConfigForClient:     func(*tls.ClientHelloInfo) (*tls.Config, error) { return cr.tlsForClients(), nil },
		})
	}
	type connKey struct{}
	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) }
	next := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.WithContext(r.Context())
		r.TLS = certs.StateOf(r.Context().Value(connKey{}).(net.Conn))
		next.ServeHTTP(w, r)
	})
	return certs.Listen(l, cr.tlsForClients, true)
}

// certificateExpiry is the metric by which operators notice a renewal that failed.
func (cr *credentials) certificateExpiry() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "wpd_tls_certificate_expiry_timestamp_seconds", Help: "When the node's current TLS certificate, or an issuer of it, expires, in Unix time.",
	}, func() float64 { return float64(cr.certs.Expires().Unix()) })
}
