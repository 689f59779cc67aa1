package oidc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/wpd-io/wpd/internal/security/certs"
)

const (
	discoveryPath    = "/.well-known/openid-configuration"
	documentBytesMax = 1 << 20
	redirectsMax     = 3
)

// source reads an issuer's public keys.
type source struct {
	cfg   Config
	roots func() *x509.CertPool // nil: the system's
	// file returns the last valid set of a file; nil: the keys have a URL.
	file func() published
}

func newSource(c Config) (_ *source, err error) {
	s := &source{cfg: c}
	if c.CAFile != "" {
		if s.roots, err = certs.Follow(c.Logger, parseRoots, c.CAFile); err != nil {
			return nil, fmt.Errorf("oidc_ca %s: %w", c.CAFile, err)
		}
	}
	if c.Keys != "" && !isURL(c.Keys) {
		parse := func(contents [][]byte) (published, error) { return parseKeys(contents[0]) }
		if s.file, err = certs.Follow(c.Logger, parse, c.Keys); err != nil {
			return nil, fmt.Errorf("oidc_keys %s: %w", c.Keys, err)
		}
		if set := s.file(); len(set.keys) == 0 { // at a start, this is a wrong file rather than a withdrawal
			return nil, fmt.Errorf("oidc_keys %s: %s", c.Keys, set.whyEmpty())
		}
	}
	return s, nil
}

func parseRoots(contents [][]byte) (*x509.CertPool, error) {
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(contents[0]) {
		return nil, errors.New("it has no certificate in PEM")
	}
	return roots, nil
}

func isURL(location string) bool { return strings.Contains(location, "://") }

func checkIssuerURL(issuer string) error {
	if strings.HasSuffix(issuer, discoveryPath) {
		return fmt.Errorf("oidc_issuer is the URL of the discovery document; leave out %s", discoveryPath)
	}
	if err := checkURL(issuer, true); err != nil {
		return fmt.Errorf("oidc_issuer: %w", err)
	}
	return nil
}

// checkURL refuses a URL from which forged keys could arrive. Plain HTTP is only for the loopback, and only if allowPlain is set.
func checkURL(location string, allowPlain bool) error {
	u, err := url.Parse(location)
	if err != nil || u.Host == "" {
		return fmt.Errorf("%.200q is no URL; want one that begins with https://", location)
	}
	ip, _ := netip.ParseAddr(u.Hostname()) // a name gives the zero address
	loopback := ip.IsLoopback() || u.Hostname() == "localhost"
	if u.Scheme == "https" || u.Scheme == "http" && loopback && allowPlain {
		return nil
	}
	return fmt.Errorf("%.200q does not use https, so the keys could be replaced on their way; plain http is only for an issuer on the loopback", u.Redacted())
}

func isPlain(location string) bool { return strings.HasPrefix(location, "http://") }

// read returns the keys that the issuer publishes now.
func (s *source) read(ctx context.Context) (set published, err error) {
	if s.file != nil {
		return s.file(), nil
	}
	location := s.cfg.Keys
	if location == "" {
		if location, err = s.discover(ctx); err != nil {
			return set, err
		}
	}
	document, err := s.get(ctx, location)
	if err != nil {
		return set, err
	}
	if set, err = parseKeys(document); err != nil {
		return set, fmt.Errorf("%.200s: %w", location, err)
	}
	return set, nil
}

// discover returns the URL of the keys.
func (s *source) discover(ctx context.Context) (string, error) {
	location := strings.TrimSuffix(s.cfg.Issuer, "/") + discoveryPath
	document, err := s.get(ctx, location)
	if err != nil {
		return "", err
	}
	var provider struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	if err := json.Unmarshal(document, &provider); err != nil {
		return "", fmt.Errorf("%s is no discovery document: %w", location, err)
	}
	if provider.Issuer != s.cfg.Issuer {
		return "", fmt.Errorf("%s names the issuer %.200q, but oidc_issuer is %q; they must be the same", location, provider.Issuer, s.cfg.Issuer)
	}
	if err := checkURL(provider.Keys, isPlain(location)); err != nil {
		return "", fmt.Errorf("jwks_uri of %s: %w", location, err)
	}
	return provider.Keys, nil
}

func (s *source) get(ctx context.Context, location string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, location, nil)
	if err != nil {
		return nil, err
	}
	client := http.Client{Transport: s.transport(), CheckRedirect: func(next *http.Request, before []*http.Request) error {
		if len(before) > redirectsMax {
			return fmt.Errorf("more than %d redirects", redirectsMax)
		}
		return checkURL(next.URL.String(), isPlain(location))
	}}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close() //nolint:errcheck // read only
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%.200s answers with status %d", request.URL.Redacted(), response.StatusCode)
	}
	document, err := io.ReadAll(io.LimitReader(response.Body, documentBytesMax+1))
	if err == nil && len(document) > documentBytesMax {
		err = fmt.Errorf("it is larger than %d bytes", documentBytesMax)
	}
	if err != nil {
		return nil, fmt.Errorf("read %.200s: %w", request.URL.Redacted(), err)
	}
	return document, nil
}

// transport keeps no connection, because requests are minutes apart and the authorities may change.
func (s *source) transport() http.RoundTripper {
	if s.cfg.Transport != nil {
		return s.cfg.Transport
	}
	t := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, TLSHandshakeTimeout: fetchTimeout}
	if s.roots != nil {
		t.TLSClientConfig = &tls.Config{RootCAs: s.roots()}
	}
	return t
}
