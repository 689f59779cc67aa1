package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
)

// backupWorld is one node and the bucket of its backups. Entry n of a log holds the log's name and n.
type backupWorld struct {
	*testing.T
	home           *testcluster.World
	proc           *testcluster.Proc
	source, target *blobtest.Mem
	ends           map[string]wpd.LSN
	frozen         []byte // the snapshot that backups get; nil: a new one
}

// configure makes every append a fragment and every eight a cut. Collection runs when a test asks.
func configure(c *node.Config) {
	c.Log.Window, c.Log.CutFragments, c.GC.Interval = 4, 8, -1
}

func homeOn(t *testing.T, mem *blobtest.Mem) *testcluster.World {
	w := &testcluster.World{Raw: mem, Dir: filepath.Join(t.TempDir(), "node"), Config: node.Config{Log: wal.Settings{FragmentBytes: 64 << 10}}}
	configure(&w.Config)
	return w
}

func newBackupWorld(t *testing.T) *backupWorld {
	w := &backupWorld{T: t, source: blobtest.NewMem(), target: blobtest.NewMem(), ends: make(map[string]wpd.LSN)}
	w.home = homeOn(t, w.source)
	w.home.Config.Jobs = &jobs.Set{}
	w.start()
	t.Cleanup(func() { w.proc.Crash() })
	return w
}

func (w *backupWorld) start() {
	var err error
	w.proc, err = w.home.Start(w.Context())
	require.NoError(w, err)
}

// restart seals the node's chain and opens another.
func (w *backupWorld) restart() {
	require.NoError(w, w.proc.Stop())
	w.start()
}

func (w *backupWorld) log(name string) *wpd.Log {
	l, err := testcluster.OpenLog(w.Context(), w.proc.Client(), name)
	require.NoError(w, err)
	return l
}

func entry(log string, lsn wpd.LSN) string { return fmt.Sprintf("%s-%d", log, lsn) }

func appendTo(t *testing.T, l *wpd.Log, from wpd.LSN, n int) wpd.LSN {
	writer, err := l.Writer(t.Context())
	require.NoError(t, err)
	for range n {
		_, err := writer.Append(t.Context(), []byte(entry(l.Name(), from)))
		require.NoError(t, err)
		from++
	}
	require.NoError(t, writer.Close())
	return from
}

func (w *backupWorld) append(name string, n int) {
	w.ends[name] = appendTo(w.T, w.log(name), max(w.ends[name], 1), n)
	w.frozen = nil
}

func (w *backupWorld) collect() wpd.GCReport {
	r, err := w.proc.Client().Service().RunGC(w.Context(), logservice.EmptyingCycle)
	require.NoError(w, err)
	return r
}

func open(raw blobstore.Raw) *blobstore.Bucket { return blobstore.New(raw, blobstore.Options{}) }

// config backs the node up through the given stores, which may add faults.
func (w *backupWorld) config(source, target blobstore.Raw) backup.Config {
	snapshot := func(ctx context.Context, to io.Writer) error {
		if w.frozen == nil {
			return w.proc.Node.SaveSnapshot(ctx, to)
		}
		_, err := to.Write(w.frozen)
		return err
	}
	return backup.Config{Moment: withoutMoment(snapshot), Source: open(source), Target: open(target), Logger: discard}
}

func (w *backupWorld) try(target blobstore.Raw) (*backup.Report, error) {
	return backup.Run(w.Context(), w.config(w.source, target))
}

// appendTail appends entries that the next backups find in no cut. A node cuts its chain for
// a snapshot, so they get one from before these appends.
func (w *backupWorld) appendTail(name string, n int) {
	var b bytes.Buffer
	require.NoError(w, w.proc.Node.SaveSnapshot(w.Context(), &b))
	w.append(name, n)
	w.frozen = b.Bytes()
}

// backUp makes a backup, which must hold all that was appended.
func (w *backupWorld) backUp() *backup.Report {
	w.Helper()
	r, err := w.try(w.target)
	require.NoError(w, err)
	for _, l := range r.Logs {
		require.Equal(w, max(w.ends[l.Log], 1), l.End, l.Log)
	}
	return r
}

func recoverOn(t *testing.T, home *testcluster.World) {
	ctx := t.Context()
	t.Helper()
	r, err := node.OpenRecovery(ctx, node.RecoverConfig{Store: open(home.Raw), DataDir: home.Dir})
	require.NoError(t, err)
	defer func() { require.NoError(t, r.Close()) }()
	_, err = r.Look(ctx)
	require.NoError(t, err)
	report, err := r.Run(ctx)
	require.NoError(t, err)
	require.Empty(t, report.Lost)
}

func requireWhole(t *testing.T, mem *blobtest.Mem) {
	t.Helper()
	r, err := offline.Verify(t.Context(), open(mem), offline.VerifyOptions{})
	require.NoError(t, err)
	require.Empty(t, r.Problems)
	for _, note := range r.Notes {
		require.NotEqual(t, offline.NoteForeign, note.Kind, note.String())
	}
}

// requireReads checks that a copy verifies, and that the offline tools find the logs of a report in it.
func requireReads(t *testing.T, mem *blobtest.Mem, want []backup.Range) {
	t.Helper()
	requireWhole(t, mem)
	b, err := offline.Open(t.Context(), open(mem), offline.Options{})
	require.NoError(t, err)
	var got []backup.Range
	for _, l := range b.Logs() {
		got = append(got, backup.Range{Log: l.Name, First: l.First, End: l.End})
	}
	require.ElementsMatch(t, want, got)
}

// requireRestores checks that a copy verifies, and that a cluster recovered from a clone of it
// has exactly the logs and entries of a report, and goes on behind them.
func requireRestores(t *testing.T, mem *blobtest.Mem, want []backup.Range) {
	t.Helper()
	requireReads(t, mem, want)
	mem = mem.Clone()
	home := homeOn(t, mem)
	recoverOn(t, home)
	p, err := home.Start(t.Context())
	require.NoError(t, err)
	defer p.Crash()
	var got []backup.Range
	for info, err := range p.Client().Logs(t.Context(), "") {
		require.NoError(t, err)
		l, err := p.Client().Log(t.Context(), info.Name)
		require.NoError(t, err)
		r := backup.Range{Log: info.Name, First: info.First, End: info.First}
		for e, err := range l.Read(t.Context(), wpd.Earliest) {
			require.NoError(t, err)
			require.Equal(t, entry(info.Name, r.End), string(e.Data))
			r.End++
		}
		got = append(got, r)
		appendTo(t, l, r.End, 1)
		tail, err := l.Tail(t.Context())
		require.NoError(t, err)
		require.Equal(t, r.End+1, tail)
	}
	require.Equal(t, want, got)
	require.NoError(t, p.Stop())
	requireWhole(t, mem)
}

// objects returns all that a bucket holds.
func objects(mem *blobtest.Mem) map[string]string {
	all := make(map[string]string)
	for _, key := range mem.Keys("") {
		b, _ := mem.Object(key)
		all[key] = string(b)
	}
	return all
}

// holding returns the key of the only object below a prefix that holds an entry.
func holding(t *testing.T, mem *blobtest.Mem, prefix, log string, lsn wpd.LSN) string {
	t.Helper()
	var found []string
	for _, key := range mem.Keys(prefix) {
		b, _ := mem.Object(key)
		f, err := fragment.Decode(b)
		if err != nil {
			continue
		}
		for _, s := range f.Directory.Slices {
			if s.First <= lsn && lsn < s.End() && bytes.Contains(b[s.Offset:][:s.Length], []byte(entry(log, lsn))) {
				found = append(found, key)
			}
		}
	}
	require.Len(t, found, 1)
	return found[0]
}

// flip damages an entry in an object, and returns the object as it was.
func flip(t *testing.T, mem *blobtest.Mem, key, text string) []byte {
	t.Helper()
	was, _ := mem.Object(key)
	b := bytes.Clone(was)
	i := bytes.Index(b, []byte(text))
	require.Positive(t, i)
	b[i] ^= 1
	mem.Put(key, b)
	return was
}

var discard = slog.New(slog.DiscardHandler)

// withoutMoment returns the backup.Config.Moment of a source whose writers do not say where their chains end.
func withoutMoment(snapshot func(context.Context, io.Writer) error) func(context.Context, io.Writer) (backup.Moment, error) {
	return func(ctx context.Context, to io.Writer) (backup.Moment, error) {
		err := snapshot(ctx, to)
		if errs.Has[*api.IncompleteError](err) { // the snapshot shows those logs
			err = nil
		}
		return backup.Moment{Failure: "the writers were not asked"}, err
	}
}
