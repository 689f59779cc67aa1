package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
)

// reflects asks a server by gRPC's reflection for its services.
func reflects(t *testing.T, s *clitest.Server) error {
	conn, err := grpc.NewClient(s.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close() //nolint:errcheck // nothing is in flight
	stream, err := reflectionv1.NewServerReflectionClient(conn).ServerReflectionInfo(t.Context())
	if err != nil {
		return err
	}
	all := &reflectionv1.ServerReflectionRequest_ListServices{}
	if err := stream.Send(&reflectionv1.ServerReflectionRequest{MessageRequest: all}); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	_, err = stream.Recv() // tells why, where Send says EOF
	return err
}

// onDir are the flags of a server in a directory.
func onDir(dir string, more ...string) []string {
	return append([]string{"serve", "--bucket", connect.FileURL(filepath.Join(dir, "objects")), "--data-dir", filepath.Join(dir, "node")}, more...)
}

// appender sends batches of one entry each as fast as it goes, and nothing
// twice.
type appender struct {
	c   *client.Service
	log fragment.LogID
	o   api.Opened

	mu    sync.Mutex
	acked map[uint64]fragment.LSN // by sequence
	sent  uint64
	open  sync.WaitGroup // what was handed over
}

func newAppender(t *testing.T, addr, name string) *appender {
	t.Helper()
	c, err := client.Dial(t.Context(), client.Config{Addrs: []string{addr}})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	info, err := c.Create(t.Context(), name, api.LogConfig{})
	require.NoError(t, err)
	o, err := c.OpenProducer(t.Context(), api.OpenRequest{Log: info.ID})
	require.NoError(t, err)
	return &appender{c: c, log: info.ID, o: o, acked: make(map[uint64]fragment.LSN)}
}

func entryOf(seq uint64) string { return fmt.Sprintf("entry %d %s", seq, strings.Repeat("x", 1000)) }

// run appends until the server refuses, and all that was handed over is
// answered.
func (a *appender) run(ctx context.Context) {
	for ctx.Err() == nil {
		a.mu.Lock()
		a.sent++
		seq := a.sent
		a.mu.Unlock()
		var b fragment.BatchBuilder
		if b.Add(nil, []byte(entryOf(seq))) != nil {
			break
		}
		batch := b.Finish(fragment.BatchMeta{Producer: a.o.ID, ProducerEpoch: a.o.Epoch, FirstSeq: seq, LowestSeq: max(1, seq-min(seq, 63))})
		a.open.Add(1)
		over := make(chan struct{})
		err := a.c.Append(ctx, api.AppendRequest{Log: a.log, Batch: batch}, func(ack api.Ack, err error) {
			defer a.open.Done()
			if err != nil {
				close(over)
				return
			}
			a.mu.Lock()
			defer a.mu.Unlock()
			a.acked[seq] = ack.From
		})
		if err != nil {
			a.open.Done()
			break
		}
		select {
		case <-over:
			a.open.Wait()
			return
		default:
		}
	}
	a.open.Wait()
}

func (a *appender) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.acked)
}

// TestServe: a server that is configured by a file serves; SIGTERM in the
// middle of appends ends it in good order, with exit code 0; what was
// acknowledged is there, and the chain is sealed.
func TestServe(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	config := filepath.Join(dir, "wpd.yaml")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, "bucket: %s\ndata_dir: %s\nnode_id: alpha\nwindow: 4\n",
		connect.FileURL(filepath.Join(dir, "objects")), filepath.Join(dir, "node")), 0o600))
	s := clitest.Serve(t, "serve", "--config", config, "--log-level", "info").WaitReady()
	before, _, _ := strings.Cut(s.Said(), "ready ")
	for _, want := range []string{"wpd starts", "version=", "wpd is open", "node=alpha", "cluster=", "bucket=file://", "listen=" + s.GRPC, "http_listen=" + s.HTTP} {
		require.Contains(t, before, want)
	}
	require.Equal(t, "ok\n", s.Get("/healthz"))
	require.Equal(t, "ready\n", s.Get("/readyz"))
	require.Equal(t, codes.Unimplemented, status.Code(reflects(t, s)), "only wpd dev tells of its services")

	a := newAppender(t, s.GRPC, "log")
	ctx, cancel := context.WithTimeout(t.Context(), clitest.ServeWait)
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.run(ctx)
	}()
	require.Eventually(t, func() bool { return a.count() > 200 }, clitest.ServeWait, time.Millisecond)
	s.Signal(syscall.SIGTERM)
	require.Zero(t, s.End(), s.Said())
	for _, want := range []string{"stopping", "sealed chain", "stopped"} {
		require.Contains(t, s.Said(), want)
	}
	cancel() // the server accepts no more appends
	<-done

	n, err := node.Open(t.Context(), node.Config{Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node")})
	require.NoError(t, err)
	log, err := n.Client().Log(t.Context(), "log")
	require.NoError(t, err)
	at := map[fragment.LSN]string{}
	for e, err := range log.Read(t.Context(), wpd.Earliest) {
		require.NoError(t, err)
		at[e.LSN] = string(e.Data)
	}
	for seq, lsn := range a.acked {
		require.Equal(t, entryOf(seq), at[lsn], "sequence %d", seq)
	}
	require.LessOrEqual(t, len(at), int(a.sent))
	require.NoError(t, n.Close())
}

// If a port or a data directory is in use, the error says by what, and what to do.
// The server that uses it is not disturbed.
func TestServeInUse(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := clitest.Serve(t, onDir(dir)...).WaitReady()
	clitest.Serve(t, onDir(dir)...).Fails(exit.Conflict, "is in use", "stop that process")
	clitest.Serve(t, onDir(t.TempDir(), "--listen", s.GRPC)...).Fails(exit.Conflict, "grpc listener: listen tcp "+s.GRPC+": bind: address already in use", "--listen")
	clitest.Serve(t, onDir(t.TempDir(), "--http-listen", s.HTTP)...).Fails(exit.Conflict, "http listener: listen tcp "+s.HTTP, "--http-listen")
	require.Equal(t, "ready\n", s.Get("/readyz"))
	s.Signal(os.Interrupt)
	require.Zero(t, s.End(), s.Said())
	clitest.Serve(t, onDir(dir)...).WaitReady()
}

func TestServeRefuses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	for _, c := range []struct {
		args     []string
		code     int
		why, try string
	}{
		{[]string{"serve"}, exit.Usage, "no bucket", "wpd serve --help"},
		{[]string{"serve", "--bucket", "file:///x"}, exit.Usage, "no data directory", ""},
		{[]string{"serve", "--bucket", "mem://", "--cache-dir-size", "1GiB"}, exit.Usage, "the disk cache has no directory", ""},
		{onDir(dir, "--listen", "0.0.0.0:0"), exit.Usage, "TLS is not required", "--insecure"},
		{onDir(dir, "--http-listen", ":0"), exit.Usage, "TLS is not required", "--http-listen"},
		{onDir(dir, "--listen", "192.0.2.1:7070", "--insecure"), exit.Usage, "192.0.2.1:7070", "an address of this machine"},
		{onDir(dir, "--raft-listen", "192.0.2.1:7071", "--insecure", "--bootstrap"), exit.Usage, "192.0.2.1:7071", "--raft-listen"},
		{onDir(dir, "--config", "/does/not/exist"), exit.NotFound, "/does/not/exist", ""},
		{onDir(dir, "--window", "100"), exit.Usage, "want 1 to 64", ""},
		{[]string{"serve", "--bucket", connect.FileURL(file), "--data-dir", dir + "/n"}, exit.Unexpected, "not a directory", ""},
		{[]string{"serve", "--bucket", "nonsense://x", "--data-dir", dir + "/n"}, exit.Usage, "unknown scheme", "file:///absolute/path"},
		{[]string{"dev", "--dir", file}, exit.Unexpected, "not a directory", ""},
		{[]string{"dev", "--listen", "0.0.0.0:0"}, exit.Usage, "TLS is not required", "--insecure"},
		{[]string{"dev", "--window", "3"}, exit.Usage, "unknown flag: --window", ""},
	} {
		clitest.Serve(t, c.args...).Fails(c.code, c.why, c.try)
	}
}

// TestServeInsecure: what others can reach is warned of at every start.
func TestServeInsecure(t *testing.T) {
	t.Parallel()
	s := clitest.Serve(t, onDir(t.TempDir(), "--listen", ":0", "--insecure", "--log-level", "warn")...).WaitReady()
	require.Regexp(t, `level=WARN msg="TLS is not required[^\n]*listener=grpc`, s.Said())
	require.Equal(t, 1, strings.Count(s.Said(), "TLS is not required"))
}

// TestServeBucketRefuses: a bucket that does not let us in is an error, not a
// wait.
func TestServeBucketRefuses(t *testing.T) {
	t.Parallel()
	bucket := clitest.NewS3(t)
	bucket.Refuse()
	s := clitest.ServeBinary(t, os.Args[0], bucket.Env(), "serve", "--bucket", bucket.BucketURL(), "--data-dir", t.TempDir()+"/n")
	s.Fails(exit.Unavailable, "can't be used", "the credentials")
	require.NotContains(t, s.Said(), "hunter2")
}

// TestServeSecondSignal: while a drain waits for a store that hangs, a second
// signal ends the process at once; the next start seals, and all is there.
func TestServeSecondSignal(t *testing.T) {
	t.Parallel()
	bucket := clitest.NewS3(t)
	dir := t.TempDir()
	s := clitest.ServeBinary(t, os.Args[0], bucket.Env(), "serve", "--bucket", bucket.BucketURL(), "--data-dir", dir).WaitReady()
	require.NotContains(t, s.Said(), "hunter2")
	a := newAppender(t, s.GRPC, "log")
	ctx, cancel := context.WithTimeout(t.Context(), clitest.ServeWait)
	defer cancel()
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.run(ctx)
	}()
	require.Eventually(t, func() bool { return a.count() > 10 }, clitest.ServeWait, time.Millisecond)
	creates := bucket.Hang("chains/")
	clitest.WaitHanging(t, creates)
	s.Signal(syscall.SIGTERM)
	s.WaitSaid("stopping")
	select {
	case <-s.Ended:
		t.Fatalf("it did not wait: %s", s.Said())
	default:
	}
	s.Signal(syscall.SIGTERM)
	require.Equal(t, -1, s.End(), "by the signal")
	require.Equal(t, syscall.SIGTERM, s.Cmd.ProcessState.Sys().(syscall.WaitStatus).Signal())
	creates.Release()
	cancel()
	<-done

	s = clitest.ServeBinary(t, os.Args[0], bucket.Env(), "serve", "--bucket", bucket.BucketURL(), "--data-dir", dir).WaitReady()
	c, err := wpd.Dial(t.Context(), s.GRPC)
	require.NoError(t, err)
	defer c.Close() //nolint:errcheck // nothing is in flight
	log, err := c.Log(t.Context(), "log")
	require.NoError(t, err)
	at := map[fragment.LSN]string{}
	for e, err := range log.Read(t.Context(), wpd.Earliest) {
		require.NoError(t, err)
		at[e.LSN] = string(e.Data)
	}
	for seq, lsn := range a.acked {
		require.Equal(t, entryOf(seq), at[lsn], "sequence %d", seq)
	}
}

// TestServeGivesUp: a store that hangs keeps a server from stopping for no
// longer than its close timeout; that it left something is an error.
func TestServeGivesUp(t *testing.T) {
	t.Parallel()
	bucket := clitest.NewS3(t)
	s := clitest.ServeBinary(t, os.Args[0], bucket.Env(), "serve", "--bucket", bucket.BucketURL(), "--data-dir", t.TempDir(), "--close-timeout", "500ms").WaitReady()
	creates := bucket.Hang("chains/")
	a := newAppender(t, s.GRPC, "log")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go a.run(ctx)
	clitest.WaitHanging(t, creates)
	s.Signal(syscall.SIGTERM)
	s.Fails(exit.Unavailable, "stop in good order", "start it again")
}

// TestServeFails: a node that can't write any more ends its process, and says
// why.
func TestServeFails(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := clitest.Serve(t, onDir(dir)...).WaitReady()
	chains, err := filepath.Glob(filepath.Join(dir, "objects", "chains", "*"))
	require.NoError(t, err)
	require.Len(t, chains, 1)
	require.NoError(t, os.WriteFile(filepath.Join(chains[0], "0000000000000001"), []byte("somebody else's"), 0o600))
	a := newAppender(t, s.GRPC, "log")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go a.run(ctx)
	s.Fails(exit.Conflict, "the node has failed", "find out who else writes to this bucket")
	require.Zero(t, a.count())
}

// TestServeJSON: with log_format json, all that a server says is JSON, "ready"
// included, whatever the level.
func TestServeJSON(t *testing.T) {
	t.Parallel()
	s := clitest.Serve(t, onDir(t.TempDir(), "--log-format", "json", "--log-level", "error")...)
	s.WaitSaid(`"msg":"ready"`)
	s.Signal(syscall.SIGTERM)
	require.Zero(t, s.End(), s.Said())
	for line := range strings.Lines(s.Said()) {
		var record struct {
			Msg, GRPC, HTTP string
		}
		require.NoError(t, json.Unmarshal([]byte(line), &record), line)
		require.Equal(t, "ready", record.Msg)
		_, port, err := net.SplitHostPort(record.GRPC)
		require.NoError(t, err)
		require.NotEqual(t, "0", port)
	}
}

// TestServeMemory: the runtime's limit follows from the settings, unless the
// environment has one.
func TestServeMemory(t *testing.T) {
	t.Parallel()
	for env, want := range map[string]string{
		"X=1":               fmt.Sprintf("%.0f", float64(96<<20+1<<20+memory.Overhead+memory.NodeBallast)),
		"GOMEMLIMIT=123MiB": fmt.Sprintf("%.0f", float64(123<<20)),
	} {
		s := clitest.ServeBinary(t, os.Args[0], []string{env}, onDir(t.TempDir(), "--cache", "1MiB")...).WaitReady()
		m := regexp.MustCompile(`(?m)^go_gc_gomemlimit_bytes (\S+)$`).FindStringSubmatch(s.Get("/metrics"))
		require.NotNil(t, m)
		got, err := strconv.ParseFloat(m[1], 64)
		require.NoError(t, err)
		require.Equal(t, want, fmt.Sprintf("%.0f", got), env)
	}
}

// TestDev: a server for trying things says where it is and where its data are,
// works, and without --dir leaves nothing behind.
func TestDev(t *testing.T) {
	t.Parallel()
	tmp := t.TempDir()
	s := clitest.ServeBinary(t, os.Args[0], []string{"TMPDIR=" + tmp}, "dev").WaitReady()
	banner, _, _ := strings.Cut(s.Said(), "ready ")
	require.Regexp(t, `\Awpd dev \S+\n  gRPC  `+s.GRPC+`\n  HTTP  http://`+s.HTTP+`/\n  UI    http://`+s.HTTP+`/ui/\n  Kafka (127.0.0.1:9092|off: 127.0.0.1:9092 is in use.*)\n  data  `+tmp+`/wpd-dev-\d+  \(temporary: lost at exit; --dir keeps it\)\n\z`, banner)
	code, _, stderr := clitest.Run("bench", "append", "--addr", s.GRPC, "--rounds", "1", "--entries", "100", "--warmup", "0")
	require.Zero(t, code, stderr)
	require.NotContains(t, stderr, "no raw limit", "benches are allowed")
	require.NoError(t, reflects(t, s))
	require.Equal(t, "warn\n", s.Get("/loglevel"))
	a, err := client.DialAdmin(t.Context(), client.Config{Addrs: []string{s.GRPC}})
	require.NoError(t, err)
	defer a.Close() //nolint:errcheck // nothing is in flight
	all, err := a.Config(t.Context())
	require.NoError(t, err)
	from := map[string]string{}
	for _, x := range all {
		from[x.GetKey()] = x.GetSource()
	}
	require.Equal(t, "flag", from["listen"])
	require.Equal(t, "default", from["window"])
	_, err = a.SetLogLevel(t.Context(), "debug")
	require.NoError(t, err)
	require.Equal(t, "debug\n", s.Get("/loglevel"))
	s.Signal(syscall.SIGTERM)
	require.Zero(t, s.End(), s.Said())
	left, err := os.ReadDir(tmp)
	require.NoError(t, err)
	require.Empty(t, left)
}

// TestDevKeeps: with --dir, the next one goes on where the last one was, also
// after a crash.
func TestDevKeeps(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "new", "dir")
	for life := range 3 {
		s := clitest.Serve(t, "dev", "--dir", dir, "--http-listen", "none").WaitReady()
		require.Equal(t, "none", s.HTTP)
		require.Contains(t, s.Said(), "data  "+dir+"\n")
		c, err := wpd.Dial(t.Context(), s.GRPC)
		require.NoError(t, err)
		log, err := c.Log(t.Context(), "log")
		if life == 0 {
			log, err = c.Create(t.Context(), "log", wpd.LogConfig{})
		}
		require.NoError(t, err)
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		lsn, err := w.Append(t.Context(), []byte("x"))
		require.NoError(t, err)
		require.EqualValues(t, life+1, lsn)
		require.NoError(t, c.Close())
		if life == 0 {
			s.Signal(os.Kill)
			s.End()
			continue
		}
		s.Signal(os.Interrupt)
		require.Zero(t, s.End(), s.Said())
	}
	for _, name := range []string{"objects/cluster.json", "node"} {
		_, err := os.Stat(filepath.Join(dir, filepath.FromSlash(name)))
		require.NoError(t, err)
	}
}
