package certs

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// filesOf writes a pair and the certificate of its authority.
func filesOf(t *testing.T, p Pair, ca *Authority) Files {
	dir := t.TempDir()
	require.NoError(t, p.Write(dir, "x"))
	require.NoError(t, ca.Write(dir, "ca"))
	return Files{Cert: filepath.Join(dir, "x.crt"), Key: filepath.Join(dir, "x.key"), CA: filepath.Join(dir, "ca.crt")}
}

// foreign is a certificate as another issuer would make it.
func foreign(ca *Authority, uri string, usages ...x509.ExtKeyUsage) Pair {
	c := &x509.Certificate{Subject: pkix.Name{CommonName: "web"}, DNSNames: []string{"web"}, ExtKeyUsage: usages}
	if uri != "" {
		c.URIs = []*url.URL{must(url.Parse(uri))}
	}
	return must(issue(c, time.Hour, ca))
}

func TestWhoIsANode(t *testing.T) {
	ca := must(NewAuthority(time.Hour))
	both := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	for uri, want := range map[string]Peer{
		"wpd://node/n1": {Name: "n1", Node: true},
		"":              {Name: "web"}, "wpd://node/": {Name: "web"}, "wpd://node.example.com/n1": {Name: "web"},
		"spiffe://node/n1": {Name: "web"}, "wpd://client/n1": {Name: "web"}, "wpd://x@node/n1": {Name: "web"},
	} {
		p := foreign(ca, uri, both...)
		_, chain, err := parsePair(p.Cert, p.Key)
		require.NoError(t, err)
		_, ok := PeerOf(&tls.ConnectionState{PeerCertificates: chain})
		require.False(t, ok, "it is not verified")
		got, ok := PeerOf(&tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{chain}})
		require.True(t, ok)
		want.Expires = p.Expires
		want.leaf = chain[0]
		require.Equal(t, want, got, uri)
	}
}

func TestLoadRefuses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ca := must(NewAuthority(time.Hour))
		good := filesOf(t, must(ca.Node("n1", nil, time.Hour)), ca)
		brief := filesOf(t, must(ca.Node("n1", nil, time.Second)), ca)
		web := filesOf(t, foreign(ca, "", x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth), ca)
		time.Sleep(time.Minute)
		for cause, f := range map[string]Files{
			"expired at 2000-01-01T00:00:01Z": brief,
			"is not a node's":                 web,
			"incompatible key usage":          filesOf(t, foreign(ca, "wpd://node/n1", x509.ExtKeyUsageServerAuth), ca),
			"unknown authority":               filesOf(t, must(ca.Node("n1", nil, time.Hour)), must(NewAuthority(time.Hour))),
			"does not match":                  {Cert: good.Cert, Key: brief.Key, CA: good.CA},
			"only one is given":               {Cert: good.Cert, Key: "", CA: good.CA},
			"needs the certificate of the":    {Cert: good.Cert, Key: good.Key, CA: ""},
			"holds no certificate":            {Cert: good.Cert, Key: good.Key, CA: good.Key},
			"no such file":                    {Cert: good.Cert, Key: good.Key, CA: good.CA + "x"},
		} {
			_, err := Load(f, Node, nil)
			require.ErrorContains(t, err, cause)
		}
		_, err := Load(Files{Cert: web.Cert, Key: web.Key}, Server, nil)
		require.NoError(t, err, "a node that runs alone may have a web server's certificate")
	})
}

func TestIntermediateAuthority(t *testing.T) {
	authority := func(name string, by *Authority) *Authority {
		p := must(issue(&x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, KeyUsage: x509.KeyUsageCertSign}, time.Hour, by))
		return must(authorityOf(p.Cert, p.Key))
	}
	root := authority("root", nil)
	intermediate := authority("intermediate", root)
	p := must(intermediate.Node("n1", nil, time.Hour))
	p.Cert = slices.Concat(p.Cert, intermediate.Cert)
	source, err := Load(filesOf(t, p, root), Node, nil)
	require.NoError(t, err)

	// Writes of all sizes arrive whole, also those that are sent as several records at once.
	near, far := net.Pipe()
	data := make([]byte, 3*writeBytes+1)
	rand.Read(data)
	sent := make(chan error, 1)
	go func() {
		defer near.Close()
		dial := func(context.Context, string) (net.Conn, error) { return near, nil }
		c, err := DialTLS(dial, source.NodeClientConfig)(t.Context(), "10.0.0.1:1")
		for _, n := range []int{1, recordBytes + 1, len(data)} {
			if err == nil {
				_, err = c.Write(data[:n])
			}
		}
		sent <- err
	}()
	c, err := Accept(far, nil, source.NodeServerConfig())
	require.NoError(t, err)
	got, err := io.ReadAll(c)
	require.NoError(t, err)
	require.NoError(t, <-sent)
	require.True(t, bytes.Equal(slices.Concat(data[:1], data[:recordBytes+1], data), got))
}

// TestNodesDialOnlyNodes: another server of the same authority cannot pose as a node.
func TestNodesDialOnlyNodes(t *testing.T) {
	ca := must(NewAuthority(time.Hour))
	config := must(Load(filesOf(t, must(ca.Node("n1", nil, time.Hour)), ca), Node, nil)).NodeClientConfig()
	for cause, p := range map[string]Pair{
		"is not a node's":   foreign(ca, "", x509.ExtKeyUsageServerAuth),
		"unknown authority": must(must(NewAuthority(time.Hour)).Node("n2", nil, time.Hour)),
	} {
		_, chain, err := parsePair(p.Cert, p.Key)
		require.NoError(t, err)
		require.ErrorContains(t, config.VerifyConnection(tls.ConnectionState{PeerCertificates: chain}), cause)
	}
}

func TestReload(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ca := must(NewAuthority(time.Hour))
		f := filesOf(t, must(ca.Node("old", nil, time.Hour)), ca)
		var log strings.Builder
		source := must(Load(f, Node, slog.New(slog.NewTextHandler(&log, nil))))
		after := func(path string, content []byte) string {
			require.NoError(t, os.WriteFile(path, content, 0o600))
			time.Sleep(ReloadEvery)
			return source.Leaf().Subject.CommonName
		}
		next := must(ca.Node("new", nil, time.Hour))
		require.Equal(t, "old", after(f.Cert, next.Cert))
		require.Equal(t, "old", after(f.Cert, next.Cert))
		require.Equal(t, 1, strings.Count(log.String(), "does not match"))
		require.Equal(t, "new", after(f.Key, next.Key))
		require.Equal(t, "new", after(f.CA, nil))
		require.Contains(t, log.String(), "holds no certificate")
	})
}

func TestGossipKeyFile(t *testing.T) {
	one, two := NewGossipKey(), NewGossipKey()
	keys, err := parseGossipKeys("f", slices.Concat([]byte("# new\n "), one, []byte("\r\n"), two))
	require.NoError(t, err)
	require.Len(t, keys, 2)
	require.Equal(t, must(parseGossipKeys("f", one))[0], keys[0])
	for cause, content := range map[string][]byte{
		"holds 0 gossip keys": nil, "holds 9 gossip keys": bytes.Repeat(one, 9), "f, line 2": slices.Concat(one, two[4:]),
	} {
		_, err := parseGossipKeys("f", content)
		require.ErrorContains(t, err, cause)
		require.NotContains(t, err.Error(), string(two[4:12]))
	}
}

func TestWriteOverwritesNothing(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "ca.key"), []byte("mine"), 0o600))
	require.ErrorIs(t, must(NewAuthority(time.Hour)).Write(dir, "ca"), fs.ErrExist)
	require.Equal(t, "mine", string(must(os.ReadFile(filepath.Join(dir, "ca.key")))))
	require.NoFileExists(t, filepath.Join(dir, "ca.crt"))
}
