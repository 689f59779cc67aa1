package clitest

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster"
)

// World is a service that commands are run against. A World that is written as a literal is on real time.
type World struct {
	T      *testing.T
	Flags  []string // that lead there
	Bucket string   // URL

	// Of a server in this process.
	Node *node.Node
	Jobs *jobs.Set

	host *testcluster.Host // the network of a world on fake time; nil on real time
}

// At returns a world that other flags lead to, on the time and the network of w.
func (w *World) At(flags ...string) *World { return &World{T: w.T, Flags: flags, host: w.host} }

// Offline returns the world of w's bucket alone, without a node.
func (w *World) Offline() *World { return w.At("--bucket", w.Bucket) }

// Run runs a command in this process.
func (w *World) Run(args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = w.RunTo(args, &out, &errs)
	return code, out.String(), errs.String()
}

// RunTo is Run with the given streams.
func (w *World) RunTo(args []string, stdout, stderr io.Writer) int {
	return w.run(context.Background(), args, strings.NewReader(""), stdout, stderr)
}

func (w *World) run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	args = append([]string{}, slices.Concat(args, w.Flags)...) // for nil, cobra takes the arguments of the process
	if w.host == nil {
		return program(ctx, args, stdin, stdout, stderr)
	}
	ctx, interrupt := context.WithCancel(connect.WithWiring(ctx, connect.Wiring{Network: w.host}))
	defer interrupt()
	defer time.AfterFunc(commandTimeMax, interrupt).Stop()
	time.Sleep(commandPause)
	defer time.Sleep(commandPause)
	return program(ctx, args, stdin, stdout, stderr)
}

// OK runs a command that must succeed, and returns what it prints.
func (w *World) OK(args ...string) string {
	w.T.Helper()
	code, stdout, stderr := w.Run(args...)
	require.Zero(w.T, code, "%v: %s", args, stderr)
	return stdout
}

// Fails runs a command that must end with an exit code, and returns what it
// says.
func (w *World) Fails(code int, args ...string) string {
	w.T.Helper()
	got, _, stderr := w.Run(args...)
	require.Equal(w.T, code, got, "%v: %s", args, stderr)
	require.Regexp(w.T, `(?m)^wpd.*: .*\n  why: .*\n(  try: .*\n)?\z`, stderr)
	return stderr
}

// InputFile makes a file and returns its path.
func InputFile(t *testing.T, data string) string {
	path := filepath.Join(t.TempDir(), "input")
	require.NoError(t, os.WriteFile(path, []byte(data), 0o600))
	return path
}

// DialContext connects to an address on the world's network.
func (w *World) DialContext(ctx context.Context, addr string) (net.Conn, error) {
	if w.host == nil {
		return rpc.DialTCP(ctx, addr)
	}
	return w.host.Dial(ctx, addr)
}

// Listen binds an address on the world's network.
func (w *World) Listen(addr string) net.Listener {
	w.T.Helper()
	listen := func(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }
	if w.host != nil {
		listen = w.host.Listen
	}
	listener, err := listen(addr)
	require.NoError(w.T, err)
	return listener
}

// Client returns a client of the world's server, which is closed when the test ends.
func (w *World) Client() *wpd.Client {
	w.T.Helper()
	c, err := wpd.Dial(w.T.Context(), w.Node.Addr().String(), wpd.WithDialer(w.DialContext))
	require.NoError(w.T, err)
	w.T.Cleanup(func() { require.NoError(w.T, c.Close()) })
	return c
}

// Admin is Client for the administration API.
func (w *World) Admin() *client.Admin {
	w.T.Helper()
	a, err := client.DialAdmin(w.T.Context(), client.Config{Addrs: []string{w.Node.Addr().String()}, Dialer: w.DialContext})
	require.NoError(w.T, err)
	w.T.Cleanup(func() { require.NoError(w.T, a.Close()) })
	return a
}

// TryServe is Serve for a node that may refuse to open.
func (w *World) TryServe(c node.Config) (*World, error) {
	if c.Bucket == "" && c.Store == nil {
		dir := w.T.TempDir()
		c.Bucket = connect.FileURL(filepath.Join(dir, "objects"))
		c.DataDir = filepath.Join(dir, "node")
	}
	c.Jobs = cmp.Or(c.Jobs, &jobs.Set{})
	c.Listen = cmp.Or(c.Listen, "127.0.0.1:0")
	if w.host != nil {
		c.Listener = w.Listen(c.Listen)
		c.Listen = ""
	}
	n, err := node.Open(w.T.Context(), c)
	if err != nil {
		return nil, err
	}
	w.T.Cleanup(func() { require.NoError(w.T, n.Close()) })
	server := w.At("--addr", n.Addr().String())
	server.Bucket = c.Bucket
	server.Node = n
	server.Jobs = c.Jobs
	return server, nil
}

// Serve starts a server in this process, on the time and the network of w, until the test ends.
// By default it listens on a free port, and has a temporary bucket and data directory.
func (w *World) Serve(c node.Config) *World {
	w.T.Helper()
	server, err := w.TryServe(c)
	require.NoError(w.T, err)
	return server
}

// HoldJobs stops the periodic jobs of the world's server, so that a test can count objects, requests or dollars.
// An embedded world on fake time needs no hold: its node ends with the command, before a round is due.
func (w *World) HoldJobs() {
	w.T.Helper()
	if w.Jobs != nil {
		require.NoError(w.T, w.Jobs.Hold(w.T.Context()))
	}
}

// Step runs one round of a periodic job of the world's server.
func (w *World) Step(name jobs.Name) {
	w.T.Helper()
	require.NoError(w.T, w.Jobs.Step(w.T.Context(), name))
}

// NewServer is Serve with the defaults.
func (w *World) NewServer() *World {
	w.T.Helper()
	return w.Serve(node.Config{})
}

// NewEmbedded returns a world that has its bucket and data directory in dir. Each command opens a node of its own.
func (w *World) NewEmbedded(dir string) *World {
	bucket := connect.FileURL(filepath.Join(dir, "objects"))
	embedded := w.At("--bucket", bucket, "--data-dir", filepath.Join(dir, "node"))
	embedded.Bucket = bucket
	return embedded
}
