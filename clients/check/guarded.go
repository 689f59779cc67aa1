//go:build unix

package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/security/certs"
)

// guardedNode is a stateless node that requires tokens. Its Client has the root token.
type guardedNode struct {
	*devcluster.Cluster
	rootToken string
}

// startGuardedNode starts a node with its files in dir, and with further flags. The caller must call stop.
func (s *suite) startGuardedNode(dir string, flags []string, options ...wpd.Option) (*guardedNode, error) {
	rootToken := rand.Text() + rand.Text()
	tokenFile := filepath.Join(dir, "root.token")
	if err := certs.WriteSecret(tokenFile, []byte(rootToken)); err != nil {
		return nil, err
	}
	port, err := devcluster.FreePorts(devcluster.PortSpacing)
	if err != nil {
		return nil, err
	}
	nodes, err := devcluster.Plan{Listen: "127.0.0.1:" + decimal(port), Dir: dir, LogLevel: "warn", Stateless: true, HTTPAPI: true}.Nodes(1)
	if err != nil {
		return nil, err
	}
	node := nodes[0]
	node.Exe = s.binary
	node.Args = append(node.Args, "--root-token-file", tokenFile)
	node.Args = append(node.Args, flags...)
	said := &devcluster.TailBuffer{Most: 4 << 10}
	if err := node.Start(&devcluster.LineWriter{W: said}); err != nil {
		return nil, err
	}

	var root *wpd.Client
	select {
	case <-node.Ready:
		root, err = wpd.Dial(s.ctx, node.GRPC, append(options, wpd.WithToken(rootToken))...)
	case <-node.Ended:
		err = errors.New("the node has ended")
	case <-s.ctx.Done():
		err = s.ctx.Err()
	}
	if err != nil {
		devcluster.StopNodes(nodes)
		return nil, fmt.Errorf("%w\n%s", err, said)
	}
	return &guardedNode{Cluster: &devcluster.Cluster{Nodes: nodes, Client: root}, rootToken: rootToken}, nil
}

func (n *guardedNode) stop() error {
	defer devcluster.StopNodes(n.Nodes)
	return n.Client.Close()
}

// startSharedGuardedNode starts a node without TLS that can encrypt logs, and that answers single appends quickly.
func (s *suite) startSharedGuardedNode() (*guardedNode, error) {
	dir := filepath.Join(s.cluster.Dir, "guarded")
	keyStore := filepath.Join(dir, "keys")
	if err := os.MkdirAll(keyStore, 0o750); err != nil {
		return nil, err
	}
	masterKey := filepath.Join(dir, "master.key")
	if output, err := exec.CommandContext(s.ctx, s.binary, "key", "generate", masterKey).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, output)
	}
	return s.startGuardedNode(dir, []string{"--key-store", keyStore, "--master-key-file", masterKey, "--flush-interval", "1ms"})
}

// useGuardedNode makes later connections go to the shared node that requires tokens.
func (t *trial) useGuardedNode() { t.use(t.suite.guarded.Cluster) }

// createToken returns the secret of a new token with these permissions on the case's logs.
func (t *trial) createToken(name, permissions string) string {
	config := wpd.TokenConfig{Allow: []string{permissions + ":" + t.prefix + "*"}}
	_, secret, err := t.cluster.Client.CreateToken(t.ctx, t.flatName(name), config)
	require.NoError(t, err)
	return secret
}

func (t *trial) revokeToken(name string) {
	require.NoError(t, t.cluster.Client.RevokeToken(t.ctx, t.flatName(name)))
}

// flatName returns a name of the case's own without a slash, as tokens and topics need it.
func (t *trial) flatName(name string) string { return strings.ReplaceAll(t.prefix, "/", "-") + name }

func (t *trial) tempDir() string {
	dir, err := os.MkdirTemp("", "wpd-check-")
	require.NoError(t, err)
	t.cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	return dir
}
