//go:build unix

package main

import (
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/stretchr/testify/require"
)

const (
	servingPrimary = "serving as the primary"
	servingReplica = "serving as a replica"
	restored       = "restored a snapshot"
	saved          = "saved a snapshot"
)

func startPrimary(t *testing.T, bucket, dir string) *process {
	p := startProcess(t, bucket, dir)
	p.awaitLog(servingPrimary)
	return p
}

func TestDemo(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	require.NoError(t, demo(t.Context(), &out), out.String())
	require.Regexp(t, `(?s)b: GET /kv/shape\?lsn=6 +-> 200 round\n.*a exits.*c: GET /kv/color +-> 200 green\n.*200 square\n`, out.String())
}

func TestRequests(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	p := startPrimary(t, bucket, t.TempDir())
	p.want(412, "PUT /kv/a?if=", "an empty value is not a missing one")
	p.want(200, "PUT /kv/a?if-absent", "")
	p.want(412, "PUT /kv/a?if-absent", "x")
	require.Empty(t, p.want(200, "GET /kv/a", ""))
	p.want(200, "PUT /kv/a?if=", "x")
	p.want(412, "PUT /kv/a?if=", "y")
	p.want(412, "DELETE /kv/a?if=y", "")
	p.want(400, "PUT /kv/a?if=%zz", "y")
	p.want(400, "GET /kv/a?lsn=x", "")
	p.want(400, "PUT /kv/a", strings.Repeat("x", valueBytesMax+1))
	p.want(400, "PUT /kv/"+strings.Repeat("k", 300<<10), strings.Repeat("x", valueBytesMax))
	p.want(404, "GET /kv/next", "")
	lsn := p.want(200, "PUT /kv/%FF", "\x00\xfe")

	replica := startProcess(t, bucket, t.TempDir(), "-replica")
	require.Equal(t, "\x00\xfe", replica.want(200, "GET /kv/%FF?lsn="+lsn, ""))
	require.Equal(t, "x", replica.want(200, "GET /kv/a?lsn=0", ""))
	replica.want(503, "GET /kv/a", "")
	replica.want(503, "PUT /kv/a", "y")
	replica.stop()
	p.stop()
}

func TestOldDirectories(t *testing.T) {
	t.Parallel()
	fill := func(bucket, dir, value string) {
		p := startPrimary(t, bucket, dir)
		for i := range 25 {
			p.want(200, "PUT /kv/"+strconv.Itoa(i), value)
		}
		p.awaitLog(saved)
		p.stop()
	}
	bucket, dir := t.TempDir(), t.TempDir()
	fill(bucket, dir, "ours")

	// The other log has the same name, id and length.
	otherBucket := t.TempDir()
	fill(otherBucket, t.TempDir(), "theirs")
	for _, flags := range [][]string{{"-replica"}, nil} {
		p := startProcess(t, otherBucket, dir, flags...)
		p.awaitExit(1)
		require.Contains(t, p.log(), "does not belong to this log")
	}

	p := startPrimary(t, bucket, dir)
	require.Equal(t, "ours", p.want(200, "GET /kv/24", ""))
	require.Zero(t, p.count(restored))
	p.stop()

	// This is what a crash during a restore leaves. Even a log without a snapshot must not inherit it.
	db, err := pebble.Open(dir, &pebble.Options{})
	require.NoError(t, err)
	require.NoError(t, db.Delete(nextKey, pebble.Sync))
	require.NoError(t, db.Close())
	startPrimary(t, t.TempDir(), dir).want(404, "GET /kv/24", "")
}
