// Package compat gives tests the released versions of wpd: data that they stored, and their
// binaries. The package's own tests check that the current code is compatible with them.
// docs/reference/compatibility.md states the promises.
package compat

import (
	"archive/zip"
	"bytes"
	"embed"
	"encoding/json"
	"errors"
	"io/fs"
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
	commits string
	//go:embed testdata/*/*.zip
	archives embed.FS
)

// Release is a released version.
type Release struct{ Commit string }

// Releases returns all releases, the oldest first.
func Releases() (all []Release) {
	for commit := range strings.FieldsSeq(commits) {
		all = append(all, Release{commit})
	}
	return all
}

// Name is the abbreviated commit, which names the release's directory in testdata.
func (r Release) Name() string { return r.Commit[:12] }

// ReleasedData returns the data of the first release: one node at feature level 1.
func ReleasedData(t testing.TB) Data {
	t.Helper()
	return Releases()[0].Data(t)
}

// ReleasedBinary returns the binary of the first release.
func ReleasedBinary(t testing.TB) string {
	t.Helper()
	return Releases()[0].Binary(t)
}

// Data is what the nodes of a release left behind when they crashed.
type Data struct {
	Bucket   string   // a file:// URL
	DataDir  string   // of the first node
	Peers    []string // the data directories of the other nodes
	Snapshot string   // a file as "wpd cluster snapshot save" writes it
	Level    uint64   // the feature level
	Logs     []Log    // all logs that exist, by name

	// The rest is empty at feature level 1.
	Tokens     []Token
	Backup     string // a file:// URL
	BackupLogs []Log  // Logs as they were at the backup
	Export     string // a directory with the first entries of the log "events"

	// The rest is empty below feature level 4.
	KeyStore  string // a file:// URL
	MasterKey string // a file
	Kafka     Kafka  // the same in the backup

	// The rest is empty below feature level 5.
	TopicExport string // a directory with the first records of the topic "payments"
}

// Log is what a release acknowledged of one log.
type Log struct {
	Name      string
	ID        wpd.LogID
	Config    wpd.LogConfig
	First     wpd.LSN           // the entries before it are trimmed
	Entries   []wpd.Entry       // from First on
	Producers map[string]uint64 // how many entries each named producer has stored
	Holds     []wpd.Hold
	Cursors   []wpd.Cursor // without their lag
	ForkOf    string
	ForkAt    wpd.LSN
	Stream    *Stream   // nil unless the log was created over HTTP
	Term      uint32    // of its exclusive writer
	Skipped   uint64    // LSNs from First on that have no entry: markers, and what cleaning has removed
	Atomic    []wpd.LSN // of the entries that the atomic appends of one id have stored, by their sequence
}

// Stream is the state that requests over HTTP left in a log.
type Stream struct {
	Headers map[string]string // that a HEAD request must return
	Posts   int               // numbered from 0, as Producer-Seq of one producer and as Stream-Seq
}

// Token is a stored token with its secret.
type Token struct {
	wpd.Token
	Secret string
}

// Data unpacks a copy of the release's data into a temporary directory.
// testdata/README.md describes what it holds.
func (r Release) Data(t testing.TB) Data {
	t.Helper()
	dir := t.TempDir()
	r.unpack(t, "stored.zip", dir)
	bucket := func(name string) string {
		return (&url.URL{Scheme: "file", Path: filepath.ToSlash(filepath.Join(dir, name))}).String()
	}
	read := func(name string, into any) {
		b, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal(b, into), name)
	}
	nodes, err := filepath.Glob(filepath.Join(dir, "node*"))
	require.NoError(t, err)
	data := Data{Bucket: bucket("bucket"), DataDir: nodes[0], Peers: nodes[1:], Snapshot: filepath.Join(dir, "metadata.snap"), Level: 1}
	read("logs.json", &data.Logs)
	if _, err := os.Stat(filepath.Join(dir, "level.json")); errors.Is(err, fs.ErrNotExist) {
		return data
	}
	read("level.json", &data.Level)
	read("tokens.json", &data.Tokens)
	read("backup.json", &data.BackupLogs)
	data.Backup, data.Export = bucket("backup"), filepath.Join(dir, "export")
	if data.Level >= 4 {
		read("kafka.json", &data.Kafka)
		data.KeyStore, data.MasterKey = bucket("keys"), filepath.Join(dir, "master.key")
	}
	if data.Level >= 5 {
		data.TopicExport = filepath.Join(dir, "topic-export")
	}
	return data
}

// UnpackPostgres unpacks the logs that the release's wpd pg stored into dir, and reports
// whether the release has any. testdata/README.md describes the files.
func (r Release) UnpackPostgres(t testing.TB, dir string) bool {
	t.Helper()
	if _, err := fs.Stat(archives, "testdata/"+r.Name()+"/postgres.zip"); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	r.unpack(t, "postgres.zip", dir)
	return true
}

func (r Release) unpack(t testing.TB, name, dir string) {
	t.Helper()
	b, err := archives.ReadFile("testdata/" + r.Name() + "/" + name)
	require.NoError(t, err)
	archive, err := zip.NewReader(bytes.NewReader(b), int64(len(b)))
	require.NoError(t, err)
	require.NoError(t, os.CopyFS(dir, archive))
}

// Binary returns the path of the release's wpd. The first call builds it from the
// git history into the user's cache directory. That needs git and can take minutes, so
// only tests of the full run should call it.
func (r Release) Binary(t testing.TB) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	dir := filepath.Join(cache, "wpd", "released", r.Commit+"-"+runtime.Version())
	binary := filepath.Join(dir, "wpd")
	if _, err := os.Stat(binary); err == nil {
		return binary
	}

	require.NoError(t, os.MkdirAll(dir, 0o755))
	// Other tests may build at the same time. The first link wins, so a binary that runs is never replaced.
	work, err := os.MkdirTemp(dir, "build")
	require.NoError(t, err)
	defer func() { require.NoError(t, os.RemoveAll(work)) }()
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	require.NoError(t, err, "the released binary is built from git history: run the test in a clone")
	sources := filepath.Join(work, "sources.tar")
	out, err := exec.Command("git", "-C", strings.TrimSpace(string(root)), "archive", "-o", sources, r.Commit).CombinedOutput()
	require.NoError(t, err, "%s(in a shallow clone, run 'git fetch --unshallow')", out)
	out, err = exec.Command("tar", "-xf", sources, "-C", work).CombinedOutput()
	require.NoError(t, err, "%s", out)
	out, err = exec.Command("go", "build", "-C", work, "-trimpath", "-buildvcs=false", "-o", "wpd", "./cmd/wpd").CombinedOutput()
	require.NoError(t, err, "%s", out)
	if err := os.Link(filepath.Join(work, "wpd"), binary); !os.IsExist(err) {
		require.NoError(t, err)
	}
	return binary
}
