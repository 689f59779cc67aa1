package testcluster

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/node"
)

// credentialsLifetime outlasts the tests that run for years of fake time.
const credentialsLifetime = 50 * 365 * 24 * time.Hour

// WithSecurity gives the nodes certificates, a gossip key and a root token, and
// makes [Cluster.Dial] use TLS and that token. The certificates are valid from the
// test's own time, so they work in a testing/synctest bubble too.
func WithSecurity() Option { return func(o *options) { o.secure = true } }

// Credential returns the path of a file of a cluster made WithSecurity: ca.crt,
// ca.key, gossip.key, root.token, or a node's, such as n1.crt and n1.key. A test may
// replace the files.
func (c *Cluster) Credential(file string) string { return filepath.Join(c.dir, "credentials", file) }

// makeCredentials writes the files that all nodes share.
func (c *Cluster) makeCredentials() error {
	ca, err := certs.NewAuthority(credentialsLifetime)
	if err != nil {
		return err
	}
	c.token = rand.Text()
	return errors.Join(
		ca.Write(c.Credential(""), "ca"),
		certs.WriteGossipKey(c.Credential("gossip.key")),
		os.WriteFile(c.Credential("root.token"), []byte(c.token+"\n"), 0o600),
	)
}

// secure gives a node its credentials, and issues its certificate if it has none.
func (n *Node) secure(conf *node.Config) error {
	c := n.cluster
	if !c.opts.secure {
		return nil
	}
	conf.TLS = node.TLSConfig{CertFile: c.Credential(n.Name + ".crt"), KeyFile: c.Credential(n.Name + ".key"), CAFile: c.Credential("ca.crt")}
	conf.Auth.RootTokenFile = c.Credential("root.token")
	conf.Cluster.GossipKeyFile = c.Credential("gossip.key")
	if _, err := os.Stat(conf.TLS.CertFile); err == nil {
		return nil
	}
	ca, err := certs.LoadAuthority(c.Credential(""))
	if err != nil {
		return err
	}
	pair, err := ca.Node(n.Name, []string{n.Name}, credentialsLifetime)
	if err != nil {
		return err
	}
	return pair.Write(c.Credential(""), n.Name)
}

// credentials are the options that let a client in.
func (c *Cluster) credentials() []wpd.Option {
	if !c.opts.secure {
		return nil
	}
	return []wpd.Option{wpd.WithTLSCA(c.Credential("ca.crt")), wpd.WithToken(c.token)}
}
