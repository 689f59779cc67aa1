//go:build unix

package main

import (
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"
)

func rotateTokenFile(t *trial) {
	t.rotateToken("tokenFile", func(secret string) string { return "# the application's token\n" + secret + "\n" })
}

func rotateTokenOfFunction(t *trial) {
	t.rotateToken("tokenFunction", func(secret string) string { return secret })
}

// rotateToken requires that a follower and a writer go on with a new token, and end once there is none.
func (t *trial) rotateToken(option string, content func(secret string) string) {
	t.useGuardedNode()
	file := filepath.Join(t.tempDir(), "token")
	install := func(name string) {
		require.NoError(t, os.WriteFile(file+".new", []byte(content(t.createToken(name, "append,read"))), 0o600))
		require.NoError(t, os.Rename(file+".new", file))
	}
	install("old")
	stored := t.create("log")
	log := t.openLog(t.connect(fields{option: file}), stored)
	writer := t.open(log, "writer", nil)
	follower := t.follow(log)
	t.append(writer, "a")
	t.wantRead(t.next(follower, 1), "a")

	if option == "tokenFile" {
		require.NoError(t, os.Truncate(file, 0)) // as "wpd token create > FILE" does first
		require.EqualValues(t, 2, t.call(log, "tail", nil).Tail)
	}
	install("new")
	t.revokeToken("old")
	t.append(writer, "b")
	t.append(log, "c")
	t.wantRead(t.next(follower, 2), "b", "c")
	require.EqualValues(t, 4, t.call(log, "tail", nil).Tail)
	t.wantStored(stored, "a", "b", "c")

	t.revokeToken("new")
	t.wantRefusal(t.try(follower, "next", fields{"count": 1}).Error, "UNAUTHENTICATED")
	t.wantRefusal(t.try(log, "tail", nil).Error, "UNAUTHENTICATED")
	t.abandon(writer)
}

func openWithWeakToken(t *trial) {
	t.useGuardedNode()
	stored := t.create("log", "a")
	client := t.connect(fields{"token": t.createToken("weak", "append")})

	log, r := t.tryOpen(client, "createLog", fields{"name": stored.Name(), "existOk": true, "config": fields{"contentType": "text/plain"}})
	require.Equal(t, stored.ID(), t.succeeded(r).ID)
	t.append(log, "b")
	byName := fields{"name": stored.Name(), "expectedTail": "3", "entries": entriesOf("c"), "create": true}
	t.wantLSNs(t.try(client, "appendIfByName", byName), 3, 4)
	require.Empty(t, t.info(stored).Config.ContentType)

	_, r = t.tryOpen(client, "createLog", fields{"name": t.prefix + "missing", "existOk": true})
	t.wantRefusal(r.Error, "NOT_ALLOWED")
	t.wantRefusal(t.try(log, "configure", fields{"config": fields{"retentionBytes": 1}}).Error, "NOT_ALLOWED")
}

func createEncryptedLog(t *trial) {
	t.useGuardedNode()
	client := t.connect(fields{"token": t.suite.guarded.rootToken})
	encrypted := fields{"encrypt": true}
	log := t.open(client, "createLog", fields{"name": t.prefix + "secret", "config": encrypted})
	t.call(log, "configure", fields{"config": fields{"retentionBytes": 1 << 30}})
	require.True(t, t.call(log, "info", nil).Info.Config.Encrypt)
	require.Len(t, t.info(t.find("secret")).Keys, 1)

	// A program that asks for encryption must not get a plain log.
	plain := t.create("plain")
	_, r := t.tryOpen(client, "createLog", fields{"name": plain.Name(), "existOk": true, "config": encrypted})
	t.wantRefusal(r.Error, "INVALID")
	r = t.try(client, "appendIfByName", fields{"name": plain.Name(), "expectedTail": "1", "entries": entriesOf("x"), "create": encrypted})
	t.wantRefusal(r.Error, "INVALID")
	t.wantStored(plain)
}
