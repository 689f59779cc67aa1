package source

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/internal/security/certs"
)

func tlsConfig(p *properties) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	for _, key := range []string{"ssl.truststore.type", "ssl.keystore.type"} {
		// The content decides, as in Java, where the default type JKS also opens a PKCS12 file.
		if kind := p.get(key); !slices.Contains([]string{"", "JKS", "PKCS12", "PEM"}, strings.ToUpper(kind.value)) {
			return nil, kind.unsupported("JKS, PKCS12 or PEM")
		}
	}
	var err error
	if config.RootCAs, err = authorities(p); err != nil {
		return nil, err
	}
	certificate, err := clientCertificate(p)
	if err != nil {
		return nil, err
	}
	if certificate != nil {
		// With Certificates, Go sends none if the broker names only the root of an incomplete chain.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil }
	}
	if err := setVersions(p, config); err != nil {
		return nil, err
	}
	return config, setVerification(p, config)
}

func setVersions(p *properties, config *tls.Config) error {
	protocol := p.get("ssl.protocol")
	if !slices.Contains([]string{"", "TLS", "SSL", "TLSv1.2", "TLSv1.3"}, protocol.value) {
		return protocol.unsupported("TLSv1.2 or TLSv1.3")
	}
	enabled := p.get("ssl.enabled.protocols")
	has12, has13 := strings.Contains(enabled.value, "TLSv1.2"), strings.Contains(enabled.value, "TLSv1.3")
	switch {
	case enabled.value == "", has12 && has13:
		if protocol.value == "TLSv1.2" {
			p.warnUnused("only ssl.enabled.protocols limits the versions", protocol)
		}
	case has12:
		config.MaxVersion = tls.VersionTLS12
	case has13:
		config.MinVersion = tls.VersionTLS13
	default:
		return enabled.unsupported("TLSv1.2 or TLSv1.3")
	}
	return nil
}

func setVerification(p *properties, config *tls.Config) error {
	algorithm := p.get("ssl.endpoint.identification.algorithm")
	if !slices.Contains([]string{"", "none", "https"}, strings.ToLower(algorithm.value)) {
		return algorithm.unsupported("https, or none")
	}
	verification := p.get("enable.ssl.certificate.verification")
	switch strings.ToLower(verification.value) {
	case "", "true", "t", "1":
	case "false", "f", "0":
		p.warnf("%s: the brokers' certificates are not verified", verification)
		config.InsecureSkipVerify = true
		return nil
	default:
		return verification.unsupported("true or false")
	}
	if !algorithm.present() || strings.EqualFold(algorithm.value, "https") {
		return nil
	}
	p.warnf("%s: the brokers' host names are not verified", algorithm)
	config.InsecureSkipVerify = true // VerifyConnection checks all but the name
	config.VerifyConnection = func(state tls.ConnectionState) error {
		intermediates := x509.NewCertPool()
		for _, certificate := range state.PeerCertificates[1:] {
			intermediates.AddCert(certificate)
		}
		_, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: config.RootCAs, Intermediates: intermediates})
		return err
	}
	return nil
}

// content returns what a setting holds, or the file that it names.
func content(s setting) ([]byte, error) {
	if !strings.HasSuffix(s.key, ".location") {
		return []byte(s.value), nil
	}
	b, err := readFile(s.value)
	if err != nil {
		return nil, fmt.Errorf("%s: cannot read the file: %w", s, err)
	}
	return b, nil
}

// authorities returns nil for the system's authorities.
func authorities(p *properties) (pool *x509.CertPool, _ error) {
	password := p.get("ssl.truststore.password")
	var stores []setting
	for _, key := range []string{"ssl.truststore.location", "ssl.truststore.certificates", "ssl.ca.location", "ssl.ca.pem"} {
		s := p.get(key)
		if s.value == "" || key == "ssl.ca.location" && s.value == "probe" {
			continue
		}
		pool = x509.NewCertPool()
		entries, err := os.ReadDir(s.value)
		if err != nil { // not a directory; content reports what else is wrong
			stores = append(stores, s)
			continue
		}
		directory := s.value
		for _, entry := range entries {
			s.value = filepath.Join(directory, entry.Name())
			if b, err := content(s); err == nil && isPEM(b) && strings.Contains(certs.PlainText(b), "BEGIN CERTIFICATE") {
				stores = append(stores, s)
			}
		}
		if len(stores) == 0 {
			return nil, fmt.Errorf("%s: the directory has no certificate in PEM", s)
		}
	}
	if len(stores) == 0 {
		p.warnUnused("no trust store is set", password)
	}
	for _, s := range stores {
		b, err := content(s)
		if err != nil {
			return nil, err
		}
		certificates, err := trustedCertificates(b, password.value)
		if err == nil && len(certificates) == 0 {
			err = errors.New("it has no certificate")
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s, err)
		}
		for _, certificate := range certificates {
			pool.AddCert(certificate)
		}
	}
	return pool, nil
}

// clientCertificate returns nil if the file names none.
func clientCertificate(p *properties) (*tls.Certificate, error) {
	store := p.get("ssl.keystore.location")
	key := p.get("ssl.keystore.key", "ssl.key.location", "ssl.key.pem")
	chain := p.get("ssl.keystore.certificate.chain", "ssl.certificate.location", "ssl.certificate.pem")
	storePassword, keyPassword := p.get("ssl.keystore.password"), p.get("ssl.key.password")
	switch {
	case store.value != "" && (key.value != "" || chain.value != ""):
		return nil, fmt.Errorf("%s is set, and so is a separate key or certificate; remove one of them", store)
	case store.value != "":
		key, chain = store, store
	case key.value == "" && chain.value == "":
		p.warnUnused("no key is set", storePassword, keyPassword)
		return nil, nil
	case key.value == "":
		return nil, fmt.Errorf("%s has no key; set ssl.key.location or ssl.keystore.key", chain)
	case chain.value == "":
		return nil, fmt.Errorf("%s has no certificate; set ssl.certificate.location or ssl.keystore.certificate.chain", key)
	}
	b, err := content(key)
	if err != nil {
		return nil, err
	}
	private, certificates, err := openKeyStore(b, storePassword.value, keyPassword.value)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	if store.value == "" {
		if b, err = content(chain); err != nil {
			return nil, err
		}
		if certificates, err = trustedCertificates(b, ""); err != nil {
			return nil, fmt.Errorf("%s: %w", chain, err)
		}
	}
	certificate, err := pair(private, certificates)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", chain, err)
	}
	return certificate, nil
}
