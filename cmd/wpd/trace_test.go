package main

import (
	"context"
	"encoding/hex"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/internal/cli/clitest"
)

// spanCollector receives OTLP at loopback addresses.
type spanCollector struct {
	collectorpb.UnimplementedTraceServiceServer
	httpURL, grpcURL string

	mu       sync.Mutex
	received []*tracepb.ResourceSpans
}

func newSpanCollector(t *testing.T) *spanCollector {
	c := &spanCollector{}
	h := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "/v1/traces", r.URL.Path)
		assert.Equal(t, "a b", r.Header.Get("X-Key"))
		body, err := io.ReadAll(r.Body)
		assert.NoError(t, err)
		var m collectorpb.ExportTraceServiceRequest
		assert.NoError(t, proto.Unmarshal(body, &m))
		_, _ = c.Export(r.Context(), &m) // it never fails
	}))
	t.Cleanup(h.Close)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	g := grpc.NewServer()
	collectorpb.RegisterTraceServiceServer(g, c)
	go func() { _ = g.Serve(l) }() // until Stop
	t.Cleanup(g.Stop)
	c.httpURL, c.grpcURL = h.URL, "http://"+l.Addr().String()
	return c
}

func (c *spanCollector) Export(_ context.Context, r *collectorpb.ExportTraceServiceRequest) (*collectorpb.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.received = append(c.received, r.GetResourceSpans()...)
	return &collectorpb.ExportTraceServiceResponse{}, nil
}

// appendWith runs wpd append in a process of its own, with more variables.
func appendWith(t *testing.T, env []string, args ...string) (code int, output string) {
	ctx, cancel := context.WithTimeout(t.Context(), clitest.ServeWait)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], append([]string{"append", "orders", "--create"}, args...)...)
	cmd.Env, cmd.Stdin = append(os.Environ(), env...), strings.NewReader("private entry\n")
	out, _ := cmd.CombinedOutput() // the exit code says it
	return cmd.ProcessState.ExitCode(), string(out)
}

// TestTraceExport: two processes export by two protocols when they exit, and their spans make one trace.
func TestTraceExport(t *testing.T) {
	t.Parallel()
	const traceID, spanID, token = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331", "private-token"
	c := newSpanCollector(t)
	s := clitest.ServeBinary(t, os.Args[0], []string{
		"OTEL_EXPORTER_OTLP_ENDPOINT=" + c.grpcURL, "OTEL_EXPORTER_OTLP_PROTOCOL=grpc", "OTEL_BSP_SCHEDULE_DELAY=3600000", "OTEL_RESOURCE_ATTRIBUTES=zone=west",
	}, "serve", "--bucket", "mem://").WaitReady()
	require.Contains(t, s.Said(), `msg="exporting traces" to=`+c.grpcURL)
	code, out := appendWith(t, []string{
		"OTEL_EXPORTER_OTLP_ENDPOINT=" + c.httpURL, "OTEL_EXPORTER_OTLP_HEADERS=x-key=a%20b", "OTEL_SERVICE_NAME=importer",
		"TRACEPARENT=00-" + traceID + "-" + spanID + "-01", "WPD_TOKEN=" + token,
	}, "--addr", s.GRPC, "-H", "key=private")
	require.Zero(t, code, out)
	s.Signal(syscall.SIGTERM)
	require.Zero(t, s.End(), s.Said())
	require.NotContains(t, out+s.Said(), "not exported")

	c.mu.Lock()
	defer c.mu.Unlock()
	names, parents := map[string]string{spanID: "caller"}, map[string]string{}
	for _, r := range c.received {
		require.NotContains(t, r.String(), "private")
		resource := map[string]string{}
		for _, a := range r.GetResource().GetAttributes() {
			resource[a.GetKey()] = a.GetValue().GetStringValue()
		}
		for _, scope := range r.GetScopeSpans() {
			for _, span := range scope.GetSpans() {
				require.Equal(t, traceID, hex.EncodeToString(span.GetTraceId()))
				id := hex.EncodeToString(span.GetSpanId())
				names[id], parents[id] = resource["service.name"]+"/"+resource["zone"]+"/"+span.GetName(), hex.EncodeToString(span.GetParentSpanId())
			}
		}
	}
	var edges []string
	for id, parent := range parents {
		edges = append(edges, names[parent]+" > "+names[id])
	}
	require.ElementsMatch(t, []string{
		"caller > importer//wpd.append",
		"importer//wpd.append > importer//wpd.batch",
		"importer//wpd.append > importer//wpd.send",
		"importer//wpd.send > wpd/west/wpd.receive",
		"wpd/west/wpd.receive > wpd/west/wpd.queue",
		"wpd/west/wpd.receive > wpd/west/wpd.store",
	}, edges)
}

// TestTraceCollectorHangs: appends go on while an export hangs and the queue is full, and the server still exits.
func TestTraceCollectorHangs(t *testing.T) {
	t.Parallel()
	hanging, release := make(chan struct{}), make(chan struct{})
	called := sync.OnceFunc(func() { close(hanging) })
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		called()
		<-release
	}))
	defer collector.Close()
	defer close(release)
	s := clitest.ServeBinary(t, os.Args[0], []string{
		"OTEL_EXPORTER_OTLP_ENDPOINT=" + collector.URL, "OTEL_EXPORTER_OTLP_TIMEOUT=3600000",
		"OTEL_BSP_EXPORT_TIMEOUT=3600000", "OTEL_BSP_MAX_QUEUE_SIZE=1", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE=1",
	}, "serve", "--bucket", "mem://").WaitReady()
	for range 2 {
		code, out := appendWith(t, nil, "--addr", s.GRPC)
		require.Zero(t, code, out)
		select {
		case <-hanging:
		case <-s.Ended:
			t.Fatal(s.Said())
		}
	}
	s.Signal(syscall.SIGTERM)
	require.Zero(t, s.End(), s.Said())
	require.Contains(t, s.Said(), `level=WARN msg="spans were not exported"`)
}

func TestTraceWrongVariable(t *testing.T) {
	t.Parallel()
	c := newSpanCollector(t)
	env := []string{"OTEL_EXPORTER_OTLP_ENDPOINT=" + c.httpURL, "OTEL_TRACES_SAMPLER=often"}
	code, out := appendWith(t, env, "--bucket", "mem://")
	require.Zero(t, code, out)
	require.Contains(t, out, `warning: traces are off: OTEL_TRACES_SAMPLER is "often"`)
	code, out = appendWith(t, append(env, "OTEL_SDK_DISABLED=true"), "--bucket", "mem://")
	require.Zero(t, code, out)
	require.NotContains(t, out, "OTEL")
	c.mu.Lock()
	defer c.mu.Unlock()
	require.Empty(t, c.received)
}
