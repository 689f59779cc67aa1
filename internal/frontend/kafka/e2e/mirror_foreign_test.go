package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/internal/tools/mirror/check"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/internal/tools/mirror/verify"
)

// foreignWorld is a mirrorWorld whose source answers as other brokers do, and whose mirrors keep their log.
type foreignWorld struct {
	*mirrorWorld
	options []kgo.Opt

	mu      sync.Mutex
	rewrite func(addr string, r kmsg.Response) // called with mu held; may be nil
	down    func(addr string) bool             // likewise
	logged  strings.Builder
}

func inForeignWorld(t *testing.T, test func(*foreignWorld)) {
	inMirrorWorld(t, func(w *mirrorWorld) { test(&foreignWorld{mirrorWorld: w}) })
}

func (w *foreignWorld) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *foreignWorld) answerWith(rewrite func(addr string, r kmsg.Response)) {
	w.locked(func() { w.rewrite = rewrite })
}

// describeAs replaces settings in the source's descriptions, by topic. An empty value leaves the setting out.
func (w *foreignWorld) describeAs(settings map[string]map[string]string) {
	w.answerWith(func(_ string, r kmsg.Response) {
		described, ok := r.(*kmsg.DescribeConfigsResponse)
		if !ok {
			return
		}
		for i, resource := range described.Resources {
			described.Resources[i].Configs = nil
			for _, c := range resource.Configs {
				value, replaced := settings[resource.ResourceName][c.Name]
				if replaced {
					c.Value = &value
				}
				if !replaced || value != "" {
					described.Resources[i].Configs = append(described.Resources[i].Configs, c)
				}
			}
		}
	})
}

// Write takes the log of the mirrors.
func (w *foreignWorld) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.logged.Write(line)
}

// takeLog returns what the mirrors have logged since the last call.
func (w *foreignWorld) takeLog() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer w.logged.Reset()
	return w.logged.String()
}

func (w *foreignWorld) source() []kgo.Opt {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		down := false
		w.locked(func() { down = w.down != nil && w.down(addr) })
		if down {
			return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
		}
		conn, err := w.from.Net.Host(mirrorHost).Dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return &rewrittenConn{Conn: conn, w: w, addr: addr}, nil
	}
	return append([]kgo.Opt{kgo.SeedBrokers(kafkatest.Addr(w.from.Node(0).Name)), kgo.Dialer(dial), kgo.DisableClientMetrics()}, w.options...)
}

func (w *foreignWorld) newMirror(follow bool, patterns []string) *mirror.Mirror {
	m, err := mirror.New(mirror.Config{
		Source: w.source(), Topics: patterns, Client: w.to.Client(), Admin: w.to.admin, Follow: follow, Logger: slog.New(slog.NewTextHandler(w, nil)),
	})
	require.NoError(w, err)
	return m
}

// copyOf returns the names of the topics, none of which may stop.
func (w *foreignWorld) copyOf(patterns ...string) (names []string) {
	w.Helper()
	m := w.newMirror(false, patterns)
	defer m.Close()
	require.NoError(w, m.Run(w.Context()))
	for _, t := range m.Status().Topics {
		require.Equal(w, mirror.CaughtUp, t.State, "%s: %v", t.Name, t.Err)
		names = append(names, t.Name)
	}
	return names
}

func (w *foreignWorld) followerOf(patterns ...string) follower {
	ctx, cancel := context.WithCancel(w.Context())
	f := follower{Mirror: w.newMirror(true, patterns), ended: make(chan error, 1)}
	var running sync.WaitGroup
	running.Go(func() {
		f.ended <- f.Run(ctx)
		f.Close()
	})
	f.kill = func() {
		cancel()
		running.Wait()
	}
	w.Cleanup(f.kill)
	return f
}

func (w *foreignWorld) promotionOf(patterns ...string) error {
	m := w.newMirror(false, patterns)
	defer m.Close()
	return m.Promote(w.Context(), mirror.QuietDefault)
}

// checkOf returns a line for each finding.
func (w *foreignWorld) checkOf(patterns ...string) string {
	w.Helper()
	report, err := check.Run(w.Context(), check.Options{Source: w.source(), Topics: patterns, Client: w.to.Client(), Admin: w.to.admin})
	require.NoError(w, err)
	var lines strings.Builder
	for _, f := range report.Findings {
		require.False(w, f.Blocks, f.Text)
		lines.WriteString(f.Name + ": " + f.Text + "\n")
	}
	return lines.String()
}

func (w *foreignWorld) verificationOf(patterns ...string) *verify.Report {
	w.Helper()
	report, err := verify.Run(w.Context(), verify.Options{Source: w.source(), Topics: source.Patterns(patterns), Client: w.to.Client(), Admin: w.to.admin})
	require.NoError(w, err)
	return report
}

// rewrittenConn passes each response through the world's rewrite. The client writes one request at a time.
type rewrittenConn struct {
	net.Conn
	w        *foreignWorld
	addr     string
	expected sync.Map // empty responses, by correlation id
	ready    bytes.Buffer
}

func (c *rewrittenConn) Write(request []byte) (int, error) {
	be := binary.BigEndian
	response := kmsg.ResponseForKey(int16(be.Uint16(request[4:])))
	response.SetVersion(int16(be.Uint16(request[6:])))
	c.expected.Store(be.Uint32(request[8:]), response)
	return c.Conn.Write(request)
}

func (c *rewrittenConn) Read(p []byte) (int, error) {
	if c.ready.Len() == 0 {
		if err := c.readResponse(); err != nil {
			return 0, err
		}
	}
	return c.ready.Read(p)
}

func (c *rewrittenConn) readResponse() error {
	be := binary.BigEndian
	var size [4]byte
	if _, err := io.ReadFull(c.Conn, size[:]); err != nil {
		return err
	}
	frame := make([]byte, be.Uint32(size[:]))
	if _, err := io.ReadFull(c.Conn, frame); err != nil {
		return err
	}
	expected, _ := c.expected.LoadAndDelete(be.Uint32(frame))
	if response := expected.(kmsg.Response); response.Key() != kmsg.ApiVersions.Int16() { // that one may come in another version
		header := 4
		if response.IsFlexible() {
			header++
		}
		if err := response.ReadFrom(frame[header:]); err != nil {
			return err
		}
		c.w.locked(func() {
			if c.w.rewrite != nil {
				c.w.rewrite(c.addr, response)
			}
		})
		frame = response.AppendTo(frame[:header:header])
	}
	c.ready.Write(be.AppendUint32(nil, uint32(len(frame))))
	c.ready.Write(frame)
	return nil
}
