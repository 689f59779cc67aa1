package node

import (
	"crypto/tls"
	"fmt"
)

// tls12Suites have forward secrecy and authenticated encryption, as all suites of TLS 1.3 do.
var tls12Suites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

func (t *TLSConfig) validateVersion() error {
	switch {
	case t.MinVersion != "" && t.MinVersion != "1.2" && t.MinVersion != "1.3":
		return fmt.Errorf("the oldest TLS version is %q, want 1.2 or 1.3", t.MinVersion)
	case t.MinVersion == "1.2" && !t.on():
		return fmt.Errorf("TLS %s is allowed, but the node has no TLS: give it a certificate and its key", t.MinVersion)
	}
	return nil
}

// tlsForClients is for one connection to the gRPC, HTTP or Kafka listener. Other nodes also connect to
// the gRPC listener, but they offer only TLS 1.3.
func (cr *credentials) tlsForClients() *tls.Config {
	c := cr.certs.ServerConfig()
	if cr.cfg.TLS.MinVersion == "1.2" {
		c.MinVersion = tls.VersionTLS12
		c.CipherSuites = tls12Suites
	}
	return c
}
