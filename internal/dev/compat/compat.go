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
	"github.com/wpd-io/wpd/wal/api"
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

// Level returns the highest feature level that the release knows, which is that of its data.
func (r Release) Level(t testing.TB) uint64 {
	t.Helper()
	b, err := fs.ReadFile(r.open(t, "stored.zip"), "level.json")
	if errors.Is(err, fs.ErrNotExist) {
		return 1
	}
	require.NoError(t, err)
	var level uint64
	require.NoError(t, json.Unmarshal(b, &level))
	return level
}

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

	// The rest is empty below feature level 6.
	Trash        []Trashed // the oldest first
	Source       string    // a file:// URL: the bucket of the stateless node whose topic is mirrored
	SourceBackup string    // a file:// URL: a backup of that node, without a history
	// Stateless says that Bucket is a stateless node's. Such data has no data directory, metadata snapshot, backup or export.
	Stateless bool

	JournalBuckets []string // file:// URLs; only of a stateless node, from feature level 8 on
}

// Trashed is an item of the trash, with what a restore must bring back.
type Trashed struct {
	wpd.TrashItem
	Log   *Log   // nil for a topic
	Topic *Topic // nil for a log
	Group Group  // has an offset in the topic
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
	Term      uint64    // of its exclusive writer
	Skipped   uint64    // LSNs from First on that have no entry: markers, and what cleaning has removed
	Atomic    []wpd.LSN // of the entries that the atomic appends of one id have stored, by their sequence

	Snapshots    []wpd.SnapshotInfo
	Snapshot     []byte             // the bytes of the newest
	Values       map[wpd.LSN][]byte // the large values. Their chunks count as Skipped
	ImportSource string
	Origin       *Origin // nil unless a recovery has ended the log's earlier history

	AcceptedLosses []api.LostRange // they count as Skipped
}

// Origin is what a program has stored with its state, before a recovery.
type Origin struct {
	Text string  // from Log.CheckOrigin
	End  wpd.LSN // the log's tail after the recovery
}

// Stream is the state that requests over HTTP left in a log.
type Stream struct {
	Headers map[string]string // that a HEAD request must return
	Posts   int               // numbered from 0, as Producer-Seq of one producer and as Stream-Seq
}

// Token is a stored token with its secret.
type Token struct {
	wpd.Token
	Secret   string
	Password string // of its user
}

// Data unpacks a copy of the release's data into a temporary directory.
// testdata/README.md describes what it holds.
func (r Release) Data(t testing.TB) Data {
	t.Helper()
	dir := r.unpack(t, "stored.zip")
	data := readData(t, dir, r.Level(t))
	nodes, err := filepath.Glob(filepath.Join(dir, "node*"))
	require.NoError(t, err)
	data.DataDir, data.Peers = nodes[0], nodes[1:]
	data.Snapshot = filepath.Join(dir, "metadata.snap")
	if data.Level >= 3 {
		readJSON(t, dir, "backup.json", &data.BackupLogs)
		data.Backup = bucketURL(dir, "backup")
		data.Export = filepath.Join(dir, "export")
	}
	if data.Level >= 5 {
		data.TopicExport = filepath.Join(dir, "topic-export")
	}
	return data
}

// StatelessData unpacks a copy of what the release's stateless node left behind when it crashed.
// The release must know feature level 6.
func (r Release) StatelessData(t testing.TB) Data {
	t.Helper()
	dir := r.unpack(t, "stateless.zip")
	data := readData(t, dir, r.Level(t))
	data.Stateless = true
	if data.Level >= 8 {
		for _, name := range []string{"zone-a", "zone-b", "zone-c"} {
			setMainBucket(t, filepath.Join(dir, name), data.Bucket)
			data.JournalBuckets = append(data.JournalBuckets, bucketURL(dir, name))
		}
	}
	return data
}

// setMainBucket writes the main bucket's new URL into a journal bucket, as an operator must after a move.
func setMainBucket(t testing.TB, dir, bucket string) {
	t.Helper()
	file := filepath.Join(dir, "member.json")
	b, err := os.ReadFile(file)
	require.NoError(t, err)
	var member struct{ Bucket string }
	require.NoError(t, json.Unmarshal(b, &member))
	b = bytes.Replace(b, []byte(member.Bucket), []byte(bucket), 1)
	require.NoError(t, os.WriteFile(file, b, 0o644))
}

// readData reads what the archives of a cluster and of a stateless node have in common.
func readData(t testing.TB, dir string, level uint64) Data {
	t.Helper()
	data := Data{Bucket: bucketURL(dir, "bucket"), Level: level}
	readJSON(t, dir, "logs.json", &data.Logs)
	if level >= 3 {
		readJSON(t, dir, "tokens.json", &data.Tokens)
	}
	if level >= 4 {
		readJSON(t, dir, "kafka.json", &data.Kafka)
		data.KeyStore = bucketURL(dir, "keys")
		data.MasterKey = filepath.Join(dir, "master.key")
	}
	if level >= 6 {
		readJSON(t, dir, "trash.json", &data.Trash)
		data.Source = bucketURL(dir, "source")
		data.SourceBackup = bucketURL(dir, "source-backup")
	}
	return data
}

func bucketURL(dir, name string) string {
	return (&url.URL{Scheme: "file", Path: filepath.ToSlash(filepath.Join(dir, name))}).String()
}

func readJSON(t testing.TB, dir, name string, into any) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, name))
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(b, into), name)
}

// unpack unpacks an archive into a temporary directory, and returns that.
func (r Release) unpack(t testing.TB, name string) string {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, r.open(t, name)))
	return dir
}

// UnpackPostgres unpacks the logs that the release's wpd pg stored into dir, and reports
// whether the release has any. testdata/README.md describes the files.
func (r Release) UnpackPostgres(t testing.TB, dir string) bool {
	t.Helper()
	if _, err := fs.Stat(archives, "testdata/"+r.Name()+"/postgres.zip"); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	require.NoError(t, os.CopyFS(dir, r.open(t, "postgres.zip")))
	return true
}

func (r Release) open(t testing.TB, name string) fs.FS {
	t.Helper()
	b, err := archives.ReadFile("testdata/" + r.Name() + "/" + name)
	require.NoError(t, err)
	archive, err := zip.NewReader(bytes.NewReader(b), int64(len(b)))
	require.NoError(t, err)
	return archive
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
