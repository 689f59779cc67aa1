// Package compat gives tests the released version of wpd: data that it stored, and its
// binary. The package's own tests check that the current code is compatible with it.
// docs/compatibility.md states the promises.
package compat

import (
	"archive/zip"
	"bytes"
	_ "embed"
	"encoding/json"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

var (
	//go:embed testdata/commits.txt
	releasedCommits string
	//go:embed testdata/released.zip
	releasedZip []byte
)

// Data is what a single released node left behind when it crashed.
type Data struct {
	Bucket   string // a file:// URL
	DataDir  string
	Snapshot string // a file as "wpd cluster snapshot save" writes it
	Logs     []Log  // all logs that exist, by name
}

// Log is what the released node acknowledged of one log.
type Log struct {
	Name      string
	ID        wpd.LogID
	Config    wpd.LogConfig
	First     wpd.LSN           // the entries before it are trimmed
	Entries   []wpd.Entry       // from First on
	Producers map[string]uint64 // how many entries each named producer has stored
}

// ReleasedData unpacks a copy of the released data into a temporary directory.
// testdata/README.md describes what it holds.
func ReleasedData(t testing.TB) Data {
	t.Helper()
	archive, err := zip.NewReader(bytes.NewReader(releasedZip), int64(len(releasedZip)))
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, archive))
	data := Data{
		Bucket:   (&url.URL{Scheme: "file", Path: filepath.ToSlash(filepath.Join(dir, "bucket"))}).String(),
		DataDir:  filepath.Join(dir, "node"),
		Snapshot: filepath.Join(dir, "metadata.snap"),
	}
	logs, err := os.ReadFile(filepath.Join(dir, "logs.json"))
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(logs, &data.Logs))
	return data
}

// ReleasedBinary returns the path of the released wpd. The first call builds it from the
// git history into the user's cache directory. That needs git and can take minutes, so
// only tests of the full run should call it.
func ReleasedBinary(t testing.TB) string {
	t.Helper()
	commit := strings.Fields(releasedCommits)[0]
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	dir := filepath.Join(cache, "wpd", "released", commit+"-"+runtime.Version())
	binary := filepath.Join(dir, "wpd")
	if _, err := os.Stat(binary); err == nil {
		return binary
	}

	require.NoError(t, os.MkdirAll(dir, 0o755))
	// The final rename is atomic, so tests in other processes may build at the same time.
	work, err := os.MkdirTemp(dir, "build")
	require.NoError(t, err)
	defer func() { require.NoError(t, os.RemoveAll(work)) }()
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	require.NoError(t, err, "the released binary is built from git history: run the test in a clone")
	sources := filepath.Join(work, "sources.tar")
	out, err := exec.Command("git", "-C", strings.TrimSpace(string(root)), "archive", "-o", sources, commit).CombinedOutput()
	require.NoError(t, err, "%s(in a shallow clone, run 'git fetch --unshallow')", out)
	out, err = exec.Command("tar", "-xf", sources, "-C", work).CombinedOutput()
	require.NoError(t, err, "%s", out)
	out, err = exec.Command("go", "build", "-C", work, "-trimpath", "-buildvcs=false", "-o", "wpd", "./cmd/wpd").CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.NoError(t, os.Rename(filepath.Join(work, "wpd"), binary))
	return binary
}
