//go:build unix

package main

import (
	"maps"
	"path/filepath"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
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
		{client, "link", fields{"baseUrl": "https://logs.example.com", "prefix": ""}},
		{client, "link", fields{"baseUrl": "logs.example.com", "name": "log"}},
		{client, "link", fields{"baseUrl": "https://logs.example.com", "name": "log", "lifetimeMs": 8 * 24 * hourMs}},
		{client, "appendAtomic", fields{"parts": []fields{}}},
		{client, "appendAtomic", fields{"parts": []fields{{"log": log, "entries": entriesOf("x"), "ifTail": "-1"}}}},
		// To a node, a tail of 0 means that there is no condition.
		{client, "appendAtomic", fields{"parts": []fields{{"log": log, "entries": entriesOf("x"), "ifTail": "0"}}}},
		{log, "trim", fields{"beforeLsn": "-1"}},
		{log, "trim", fields{"beforeLsn": above64Bits}},
		{log, "appendIf", fields{"expectedTail": "2", "entries": entriesOf()}},
		{log, "appendIf", fields{"expectedTail": "0", "entries": entriesOf("x")}},
		{log, "appendIf", fields{"expectedTail": above64Bits, "entries": entriesOf("x")}},
		{log, "appendIf", fields{"expectedTail": "2", "entries": []fields{{"tombstone": true}}}},
		{log, "appendIf", fields{"expectedTail": "2", "entries": []fields{{"tombstone": true, "key": []byte("k"), "data": []byte("x")}}}},
		{log, "configure", fields{"config": fields{"durability": "disk"}}},
		{log, "configure", fields{"config": fields{"retentionAgeMs": -1}}},
		{log, "getCursor", fields{"name": ""}},
		{log, "saveSnapshot", fields{"chunks": [][]byte{{1}}, "nextLsn": "-1"}},
	} {
		t.wantError(t.try(c.on, c.op, c.args).Error, "ArgumentError")
	}
	for _, options := range []fields{{"term": "-1"}, {"term": "0"}, {"term": above64Bits}, {"producer": ""}, {"maxBufferBytes": -1}} {
		t.wantError(t.writerError(log, options), "ArgumentError")
	}
	for _, options := range []fields{
		{"from": "-1"},
		{"from": above64Bits},
		{"to": "-1"},
		{"last": -1},
		{"last": 1, "from": "2"},
		{"limit": 0},
		{"backward": true, "last": 1},
		{"backward": true, "follow": true},
		{"backward": true, "cursor": "billing"},
		{"backward": true, "onCaughtUp": true},
	} {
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
	dir := t.tempDir()
	authority, err := certs.NewAuthority(time.Hour)
	require.NoError(t, err)
	require.NoError(t, authority.Write(dir, "ca"))
	pair, err := authority.Node("n1", []string{"127.0.0.1", otherHost}, time.Hour)
	require.NoError(t, err)
	require.NoError(t, pair.Write(dir, "n1"))

	ca := filepath.Join(dir, "ca.crt")
	flags := []string{"--tls-cert", filepath.Join(dir, "n1.crt"), "--tls-key", filepath.Join(dir, "n1.key"), "--tls-ca", ca}
	node, err := t.suite.startGuardedNode(dir, flags, wpd.WithTLSCA(ca))
	require.NoError(t, err)
	t.cleanup(func() { require.NoError(t, node.stop()) })
	return securedNode{address: node.Addrs(), authority: authority, root: node.Client}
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
		t.wantTLSFailure(failure, `(?i)tls[.(](ca|server_?name)`)
	}
	_, failure = reach(fields{"token": token, "timeoutMs": shortTimeoutMs})
	t.wantTLSFailure(failure, "requires TLS")
	t.wantStored(stored, "a")
}
