package postgres

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// The file holds the control log's format. It must stay readable.
func TestGoldenControlLog(t *testing.T) {
	golden, err := os.ReadFile("testdata/control.jsonl")
	require.NoError(t, err)
	var c catalog
	for line := range bytes.Lines(golden) {
		require.NoError(t, c.apply(line))
		var r record
		require.NoError(t, json.Unmarshal(line, &r))
		again, err := json.Marshal(r)
		require.NoError(t, err)
		require.Equal(t, string(line), string(again)+"\n")
	}
	require.Equal(t, ancestor{1, 0x9000060}, c.newest().parent())
	require.Equal(t, []Gap{{1, 0x3000148, 0x7000000}}, c.gaps)
	require.Len(t, c.backups, 1)
	require.Equal(t, []string{"FIRST"}, c.superseded)
	require.Empty(t, c.failover)
	require.Equal(t, wpd.Entry{Headers: []wpd.Header{{Key: "position", Value: []byte("1/A0")}}}, encodeWAL(1<<32+0xA0, nil))

	for _, bad := range []string{`hello`, `{}`, `{"newer":1}`, `{"timeline":{"id":2}}`, `{"timeline":{"id":3,"history":"eA=="}}`, `{"system":{"format":1}}`} {
		require.Error(t, c.apply([]byte(bad)), bad)
	}
	for _, bad := range []string{`{"system":{"format":2,"segment_size":1048576}}`, `{"system":{"format":1}}`, `{"failover":"A"}`} {
		require.Error(t, new(catalog).apply([]byte(bad)), bad)
	}
}

func TestHistoryOfARecoveryThatStoppedEarly(t *testing.T) {
	ancestors, err := parseHistory([]byte("1\t0/100\tx\n\n2\t0/300\tx\n\n3\t0/400\tx\n\n4\t0/200\tbefore\n\n5\t0/500\tx\n"))
	require.NoError(t, err)
	require.Equal(t, []ancestor{{1, 0x100}, {2, 0x200}, {5, 0x500}}, ancestors)
}

func TestArchiveStaysInTheDirectory(t *testing.T) {
	parent := t.TempDir()
	dir := filepath.Join(parent, "data")
	require.NoError(t, os.Mkdir(dir, 0o700))
	root, err := os.OpenRoot(dir)
	require.NoError(t, err)
	defer func() { require.NoError(t, root.Close()) }()
	for _, header := range []tar.Header{
		{Name: "../outside"},
		{Name: "base/../../outside"},
		{Name: parent + "/outside"},
		{Name: "../outside/", Typeflag: tar.TypeDir},
		{Name: "link", Typeflag: tar.TypeSymlink, Linkname: ".."},
		{Name: "link", Typeflag: tar.TypeLink, Linkname: "../outside"},
	} {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		require.NoError(t, w.WriteHeader(&header))
		require.NoError(t, w.Close())
		err := new(directory).untar(root, &archive, Backup{})
		require.ErrorIs(t, err, ErrConflict)
		require.ErrorContains(t, err, header.Name)
	}
	files, err := filepath.Glob(parent + "/*")
	require.NoError(t, err)
	require.Equal(t, []string{dir}, files)
}

func TestSynchronous(t *testing.T) {
	for _, standbys := range []string{"wpd", "WPD", `"wpd"`, "1 (wpd)", "FIRST 2 (a, wpd)", "any 2(wpd,a)"} {
		require.Empty(t, whyNotSynchronous("wpd", standbys, "on"), standbys)
		require.Contains(t, whyNotSynchronous("wpd", standbys, "local"), "synchronous_commit")
	}
	for _, standbys := range []string{"", "a", "wpd2", "ANY 1 (a, b)"} {
		require.Contains(t, whyNotSynchronous("wpd", standbys, "on"), "does not name wpd", standbys)
	}
	for _, standbys := range []string{"*", "wpd, a", "ANY 2 (wpd, a, b)", "FIRST 1 (a, wpd)"} {
		require.Contains(t, whyNotSynchronous("wpd", standbys, "on"), "without wpd", standbys)
	}
}

func TestErrorsHideThePassword(t *testing.T) {
	for _, dsn := range []string{
		"postgres://u:hunter2@127.0.0.1:port/db", "postgres://u:hunter2/x@127.0.0.1/db", "postgres://u:hunter2%zz@127.0.0.1",
		"password='hunter2", "host=127.0.0.1 password = hunter2 sslmode=perhaps", "password=a hunter2", "port=x password=hunter2", "hunter2",
	} {
		_, err := ParseDSN(dsn)
		require.ErrorIs(t, err, wpd.ErrInvalid, dsn)
		require.NotContains(t, err.Error(), "hunter2")
	}
}

func TestSlotNames(t *testing.T) {
	require.Equal(t, "wpd_shop_2", slotName("wpd_", "shop_2"))
	seen := map[string]bool{}
	for _, name := range []string{"a_b", "a-b", "a/b", "A_b", strings.Repeat("x", 199), strings.Repeat("x", 200)} {
		slot := slotName("wpdbackup_", name)
		require.Regexp(t, slotPattern, slot)
		require.False(t, seen[slot], slot)
		seen[slot] = true
	}
}
