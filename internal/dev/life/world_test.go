package life

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal"
)

// patience bounds each call and command. It is short, because the node's timers cost CPU while a call hangs.
const patience = 30 * time.Second

// life is the state of one seed.
type life struct {
	*history
	model
	harm

	t    *testing.T
	base *clitest.World
	seed uint64
	rnd  *rand.Rand

	features map[feature]bool
	config   node.Config // without what belongs to one start
	dir      string      // has the bucket, the data directory, the backups and the keys
	bucket   string
	backups  []string  // the last is the target of the timer
	foreign  []string  // backups that wpd verify cannot prove to be of this bucket
	server   *instance // nil while the node does not run
	source   *mirrorSource
	members  []*member // the journal buckets

	doing     string         // the action or the part of the check, for the kind of a failure
	steps     map[string]int // how often the operator has taken each
	putBack   map[string]bool
	recovered bool

	occurred map[string]bool
	failures map[string]string // the first of each kind
}

func newLife(t *testing.T, base *clitest.World, seed uint64) *life {
	l := &life{
		history: &history{began: time.Now(), warnings: map[string]bool{}},
		model:   model{uncertain: map[string]bool{}},
		t:       t, base: base, seed: seed, rnd: rand.New(rand.NewPCG(seed, 0)), dir: t.TempDir(), doing: "the first start",
		steps: map[string]int{}, putBack: map[string]bool{}, occurred: map[string]bool{}, failures: map[string]string{},
	}
	l.features = drawFeatures(l.rnd)
	l.bucket = filepath.Join(l.dir, "bucket")
	l.must(os.Mkdir(l.bucket, 0o750))
	l.config = node.Config{
		Bucket: connect.FileURL(l.bucket), Stateless: l.oneIn(2), CloseTimeout: 10 * time.Second, MinFree: -1,
		Log: wal.Settings{CutFragments: pick(l, []uint64{3, 8, 4096}), ScrubInterval: 15 * time.Second, ScrubBytesPerSec: 1 << 30},
		GC:  node.GCConfig{Interval: pick(l, []time.Duration{4 * time.Second, time.Hour}), CompactionDelay: pick(l, []time.Duration{time.Second, time.Hour})},
	}
	if !l.config.Stateless {
		l.config.DataDir = filepath.Join(l.dir, "node")
		l.config.NoSync = true
	}
	if l.features[encryption] {
		l.config.Encryption = node.EncryptionConfig{KeyStore: connect.FileURL(filepath.Join(l.dir, "keys")), MasterKeyFile: filepath.Join(l.dir, "master.key")}
		key := base64.StdEncoding.EncodeToString([]byte("the master key of a life's tests"))
		l.must(os.WriteFile(l.config.Encryption.MasterKeyFile, []byte(key), 0o600))
	}
	if l.features[backups] {
		l.newBackupTarget()
	}
	if losesCleanedPart(seed) {
		l.config.GC.Interval = time.Hour
	}
	if hasMembers(seed) {
		l.drawMembers()
	}
	l.logf("seed %d: stateless %t, a cut every %d fragments, %+v, features %v", seed, l.config.Stateless, l.config.Log.CutFragments, l.config.GC, l.features)
	return l
}

func (l *life) end() {
	l.kill()
	l.report()
}

func (l *life) oneIn(n int) bool { return l.rnd.IntN(n) == 0 }

func pick[T any](l *life, from []T) T { return from[l.rnd.IntN(len(from))] }

func (l *life) pause(d time.Duration) {
	l.logf("%v pass", d)
	time.Sleep(d)
}

// ctx returns the context of one call.
func (l *life) ctx() context.Context {
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	l.t.Cleanup(cancel)
	return ctx
}

// instance is a node between its start and its end.
type instance struct {
	*node.Node
	jobs    *jobs.Set
	metrics *prometheus.Registry
	stores  []*blobstore.Bucket
	paused  gate // shut while none of its requests get out
	killed  atomic.Bool
}

var errKilled = errors.New("the node was killed")

// open starts a node whose writes all fail once it is killed.
func (l *life) open(c node.Config, members ...*member) (*instance, error) {
	in := &instance{jobs: &jobs.Set{}, metrics: prometheus.NewRegistry()}
	store, err := drivers.Open(l.ctx(), c.Bucket, blobstore.Options{HedgePercent: -1})
	if err != nil {
		return nil, err
	}
	in.stores = append(in.stores, store)
	c.Store = store.Through(func(raw blobstore.Raw) blobstore.Raw {
		return delayedStore{mortalStore{raw, &in.killed}, in.paused.pass}
	})
	c.JournalStores = l.openMembers(in, members)
	if !c.Stateless {
		c.Write = func(write func() error) error {
			if in.killed.Load() {
				return errKilled
			}
			return write()
		}
	}
	c.Jobs = in.jobs
	c.Registerer = in.metrics
	c.Listener = l.base.Listen("127.0.0.1:0")
	c.Kafka.Listener = l.base.Listen("127.0.0.1:0")
	c.Logger = slog.New(slog.NewTextHandler(untilKilled{l.history, &in.killed}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	if in.Node, err = node.Open(l.ctx(), c); err != nil {
		_ = c.Listener.Close()       // Open may have closed it
		_ = c.Kafka.Listener.Close() // likewise
		return nil, errors.Join(err, in.closeStores())
	}
	return in, nil
}

func (in *instance) close() error { return errors.Join(in.Close(), in.closeStores()) }

func (in *instance) closeStores() (err error) {
	for _, store := range in.stores {
		err = errors.Join(err, store.Close())
	}
	return err
}

func (l *life) start() (err error) {
	l.server, err = l.open(l.config, l.members...)
	l.logf("start: %v", orOK(err))
	return err
}

func (l *life) stop() error {
	if l.server == nil {
		return nil
	}
	l.noteMerges()
	err := l.server.close()
	l.server = nil
	l.logf("stop: %v", orOK(err))
	return err
}

func (l *life) kill() {
	if l.server == nil {
		return
	}
	l.noteMerges()
	l.server.killed.Store(true)
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = l.server.Logs().Close(ended) // gives up at once
	_ = l.server.close()             // it cannot write
	l.server = nil
	l.logf("kill")
}

// noteMerges notes whether the running node has merged packs.
func (l *life) noteMerges() {
	families, err := l.server.metrics.Gather()
	l.must(err)
	for _, f := range families {
		if f.GetName() == "wpd_gc_pack_merges_total" && f.GetMetric()[0].GetCounter().GetValue() > 0 {
			l.note(packsMerged)
		}
	}
}

// running reports whether the node runs. Like wpd serve, it stops one that has failed.
func (l *life) running() bool {
	if l.server == nil {
		return false
	}
	select {
	case <-l.server.Failed():
		l.logf("the node has failed: %v", l.server.Err())
		_ = l.stop() // the next start says what is wrong
		return false
	default:
		return true
	}
}

func orOK(err error) any {
	if err == nil {
		return "ok"
	}
	return err
}

// mortalStore refuses every request of a killed node.
type mortalStore struct {
	blobstore.Raw
	killed *atomic.Bool
}

func (s mortalStore) Create(ctx context.Context, key string, parts [][]byte) error {
	if s.killed.Load() {
		return errKilled
	}
	return s.Raw.Create(ctx, key, parts)
}

func (s mortalStore) Delete(ctx context.Context, key string) error {
	if s.killed.Load() {
		return errKilled
	}
	return s.Raw.Delete(ctx, key)
}

func (s mortalStore) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if s.killed.Load() {
		return nil, 0, errKilled
	}
	return s.Raw.ReadRange(ctx, key, offset, length)
}

func (s mortalStore) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	if s.killed.Load() {
		return func(yield func(string, error) bool) { yield("", errKilled) }
	}
	return s.Raw.List(ctx, prefix, after)
}

// untilKilled drops what a killed node logs.
type untilKilled struct {
	history *history
	killed  *atomic.Bool
}

func (u untilKilled) Write(p []byte) (int, error) {
	if u.killed.Load() {
		return len(p), nil
	}
	return u.history.Write(p)
}

// result is the outcome of a command.
type result struct {
	exit.Failure // zero if it succeeded
	stdout       string
	stderr       string
}

func (r result) err() error {
	if r.ExitCode == exit.Done {
		return nil
	}
	return fmt.Errorf("%s: exit code %d: %s", r.Command, r.ExitCode, r.Why)
}

// run runs a command with exactly these flags, and JSON as its output.
func (l *life) run(args ...string) result {
	var stdout, stderr bytes.Buffer
	code := l.base.RunTo(append(slices.Clone(args), "-o", "json"), &stdout, &stderr)
	r := result{stdout: stdout.String(), stderr: stderr.String()}
	if code != exit.Done {
		lines := strings.Split(strings.TrimSpace(r.stderr), "\n")
		if json.Unmarshal([]byte(lines[len(lines)-1]), &r.Failure) != nil {
			r.Why = r.stderr
		}
		r.ExitCode = code
	}
	limit := 200
	if code != exit.Done || slices.Contains(args, "recover") || slices.Contains(args, "accept-loss") {
		limit = 4000
	}
	l.logf("$ wpd %s: exit code %d\n%.*s\n%.2000s", strings.Join(args, " "), code, limit, strings.TrimSpace(r.stdout), r.stderr)
	return r
}

// command runs a command against the running node.
func (l *life) command(args ...string) result {
	return l.run(append(slices.Clone(args), "--addr", l.server.Addr().String())...)
}

// keyFlags are those of a command that reads entries from a bucket itself.
func (l *life) keyFlags() []string {
	if !l.features[encryption] {
		return nil
	}
	return []string{"--key-store", l.config.Encryption.KeyStore, "--master-key-file", l.config.Encryption.MasterKeyFile}
}

func (l *life) newBackupTarget() {
	l.backups = append(l.backups, filepath.Join(l.dir, fmt.Sprint("backup-", len(l.backups)+1)))
}

func (l *life) backupTarget() string { return l.backups[len(l.backups)-1] }

// backUp is the command of the backup's timer.
func (l *life) backUp() result {
	args := []string{"backup", "--to", l.backupTarget()}
	if l.features[backupHistory] {
		args = append(args, "--keep", "30d")
	}
	return l.command(args...)
}

func (l *life) collect() result { return l.command("gc", "run", "--wait", "--keep-trash") }
