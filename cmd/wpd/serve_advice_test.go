package main

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func TestAdviceFitsTheCause(t *testing.T) {
	open := func(c node.Config) error {
		c.Bucket = "mem://"
		_, err := node.Open(t.Context(), c)
		return err
	}
	missing := filepath.Join(t.TempDir(), "no", "file")
	for want, err := range map[string]error{
		"--audit-log":               open(node.Config{Auth: node.AuthConfig{AuditLog: missing}}),
		"--root-token-file":         open(node.Config{Auth: node.AuthConfig{RootTokenFile: missing}}),
		"wpd cert node":             open(node.Config{TLS: node.TLSConfig{CertFile: missing, KeyFile: missing}}),
		"move the data directory":   &cluster.OverError{Dir: "/data"},
		"start this instance again": &cluster.OverError{},
	} {
		_, try := exit.Classify(err)
		require.Contains(t, try, want, "%v", err)
	}
}
