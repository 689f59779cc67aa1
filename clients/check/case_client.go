//go:build unix

package main

import (
	"crypto/rand"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/security/certs"
)

// shortTimeoutMs is the timeout of a client whose calls are meant to run into it.
const shortTimeoutMs = 1500

// passWrongArguments blocks all connections first, so a call that sends anything cannot end with an ArgumentError.
func passWrongArguments(t *trial) {
	const above64Bits = "18446744073709551616"
	stored, log := t.begin("a")
	client := t.clients[0]
	t.block()

	for _, addresses := range []any{[]string{}, "", []string{""}} {
		_, r := t.tryOpen("", "connect", fields{"addresses": addresses})
		t.wantError(r.Error, "ArgumentError")
	}
	for _, op := range []string{"createLog", "openLog"} {
		_, r := t.tryOpen(client, op, fields{"name": ""})
		t.wantError(r.Error, "ArgumentError")
	}
	for _, c := range []struct {
		on   object
		op   string
		args fields
	}{
		{client, "deleteLog", fields{"name": ""}},
		{client, "appendAtomic", fields{"parts": []fields{}}},
		{client, "appendAtomic", fields{"parts": []fields{{"log": log, "entries": entriesOf("x"), "ifTail": "-1"}}}},
		// To a node, a tail of 0 means that there is no condition.
		{client, "appendAtomic", fields{"parts": []fields{{"log": log, "entries": entriesOf("x"), "ifTail": "0"}}}},
		{log, "trim", fields{"beforeLsn": "-1"}},
		{log, "trim", fields{"beforeLsn": above64Bits}},
		{log, "appendIf", fields{"expectedTail": "2", "entries": entriesOf()}},
		{log, "appendIf", fields{"expectedTail": "0", "entries": entriesOf("x")}},
		{log, "appendIf", fields{"expectedTail": above64Bits, "entries": entriesOf("x")}},
		{log, "getCursor", fields{"name": ""}},
		{log, "saveSnapshot", fields{"chunks": [][]byte{{1}}, "nextLsn": "-1"}},
	} {
		t.wantError(t.try(c.on, c.op, c.args).Error, "ArgumentError")
	}
	for _, options := range []fields{{"term": "-1"}, {"term": "0"}, {"term": above64Bits}, {"producer": ""}, {"maxBufferBytes": -1}} {
		t.wantError(t.writerError(log, options), "ArgumentError")
	}
	for _, options := range []fields{{"from": "-1"}, {"from": above64Bits}, {"to": "-1"}} {
		t.wantError(t.readAll(log, options).Error, "ArgumentError")
	}

	t.proxy.Unblock()
	require.EqualValues(t, 2, t.call(log, "tail", nil).Tail)
	t.wantStored(stored, "a")
}

func connectToDeadAddresses(t *trial) {
	stored := t.create("log")
	dead := t.startProxy()
	dead.Block()

	_, failure := t.reach(stored, fields{"addresses": dead.Addresses(), "timeoutMs": shortTimeoutMs})
	t.wantError(failure, "UnavailableError")
	require.Positive(t, dead.Accepted())

	// The one address that works is neither the first nor the last.
	addresses := dead.Addresses()
	addresses[1] = t.proxy.Addresses()[0]
	log, failure := t.reach(stored, fields{"addresses": strings.Join(addresses, ",")})
	require.Nil(t, failure)
	require.Nil(t, t.writerError(log, nil))
	require.Len(t, t.entries(stored), 1)
}

// reach connects and opens a log. It returns the first error, because a library may connect only at its first call.
func (t *trial) reach(stored *wpd.Log, options fields) (object, *callError) {
	client, r := t.tryOpen("", "connect", options)
	if r.Error != nil {
		return "", r.Error
	}
	log, r := t.tryOpen(client, "openLog", fields{"name": stored.Name()})
	return log, r.Error
}

// securedNode is a node that requires TLS, and a token or a certificate.
type securedNode struct {
	address   string
	authority *certs.Authority
	root      *wpd.Client
}

// otherHost is in the certificate of a securedNode. No client dials it.
const otherHost = "wpd.test"

func (t *trial) startSecuredNode() securedNode {
	dir, err := os.MkdirTemp("", "wpd-check-")
	require.NoError(t, err)
	t.cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	authority, err := certs.NewAuthority(time.Hour)
	require.NoError(t, err)
	require.NoError(t, authority.Write(dir, "ca"))
	pair, err := authority.Node("n1", []string{"127.0.0.1", otherHost}, time.Hour)
	require.NoError(t, err)
	require.NoError(t, pair.Write(dir, "n1"))
	rootToken := rand.Text() + rand.Text()
	require.NoError(t, certs.WriteSecret(filepath.Join(dir, "root.token"), []byte(rootToken)))

	port, err := devcluster.FreePorts(devcluster.PortSpacing)
	require.NoError(t, err)
	nodes, err := devcluster.Plan{Listen: "127.0.0.1:" + decimal(port), Dir: dir, LogLevel: "warn", Stateless: true}.Nodes(1)
	require.NoError(t, err)
	node := nodes[0]
	node.Exe = t.suite.binary
	for flag, file := range map[string]string{"--tls-cert": "n1.crt", "--tls-key": "n1.key", "--tls-ca": "ca.crt", "--root-token-file": "root.token"} {
		node.Args = append(node.Args, flag, filepath.Join(dir, file))
	}
	said := &devcluster.TailBuffer{Most: 4 << 10}
	require.NoError(t, node.Start(&devcluster.LineWriter{W: said}))
	t.cleanup(func() { devcluster.StopNodes(nodes) })
	select {
	case <-node.Ready:
	case <-node.Ended:
		require.FailNow(t, "the node has ended", said.String())
	case <-t.ctx.Done():
		require.FailNow(t, "the node does not serve", said.String())
	}

	root, err := wpd.Dial(t.ctx, node.GRPC, wpd.WithTLSCA(filepath.Join(dir, "ca.crt")), wpd.WithToken(rootToken))
	require.NoError(t, err)
	t.cleanup(func() { require.NoError(t, root.Close()) })
	return securedNode{address: node.GRPC, authority: authority, root: root}
}

func connectSecurely(t *trial) {
	node := t.startSecuredNode()
	stored, err := node.root.Create(t.ctx, "secret", wpd.LogConfig{})
	require.NoError(t, err)
	_, token, err := node.root.CreateToken(t.ctx, "app", wpd.TokenConfig{Allow: []string{"append,read:secret"}})
	require.NoError(t, err)
	_, _, err = node.root.CreateToken(t.ctx, "viewer", wpd.TokenConfig{Allow: []string{"read:secret"}, Certificate: "viewer"})
	require.NoError(t, err)
	viewer, err := node.authority.Client("viewer", time.Hour)
	require.NoError(t, err)
	stranger, err := certs.NewAuthority(time.Hour)
	require.NoError(t, err)
	ca := string(node.authority.Cert)
	reach := func(options fields) (object, *callError) {
		args := fields{"addresses": node.address}
		maps.Copy(args, options)
		return t.reach(stored, args)
	}

	log, failure := reach(fields{"token": token, "tls": fields{"ca": ca}})
	require.Nil(t, failure)
	t.append(t.open(log, "writer", nil), "a")
	t.wantRead(t.readAll(log, fields{"from": "earliest"}), "a")
	t.wantRefusal(t.try(log, "trim", fields{"beforeLsn": "2"}).Error, "NOT_ALLOWED")

	log, failure = reach(fields{"tls": fields{"ca": ca, "cert": string(viewer.Cert), "key": string(viewer.Key), "serverName": otherHost}})
	require.Nil(t, failure)
	t.wantRead(t.readAll(log, fields{"from": "earliest"}), "a")
	t.wantRefusal(t.writerError(log, nil), "NOT_ALLOWED")
	failure = t.readAll(log, fields{"cursor": "billing"}).Error
	t.wantRefusal(failure, "NOT_ALLOWED")
	require.Contains(t, failure.Message, "lacks the permission cursor")

	_, failure = reach(fields{"tls": fields{"ca": ca}})
	t.wantRefusal(failure, "UNAUTHENTICATED")
	_, failure = reach(fields{"token": token + "x", "tls": fields{"ca": ca}})
	t.wantRefusal(failure, "UNAUTHENTICATED")
	require.NotContains(t, failure.Message, token)

	// The library must not trust the node with the system's authorities, with another one, or under another name.
	otherName := fields{"ca": ca, "serverName": "other." + otherHost}
	otherIP := fields{"ca": ca, "serverName": "127.0.0.2"}
	for _, tls := range []any{true, fields{"ca": string(stranger.Cert)}, otherName, otherIP} {
		_, failure = reach(fields{"token": token, "tls": tls, "timeoutMs": shortTimeoutMs})
		t.wantError(failure, "UnavailableError")
		require.Regexp(t, `(?i)tls[.(](ca|server_?name)`, failure.Message, "the option that would be right")
	}
	_, failure = reach(fields{"token": token, "timeoutMs": shortTimeoutMs})
	require.Contains(t, t.wantError(failure, "UnavailableError").Message, "requires TLS")
	t.wantStored(stored, "a")
}
