package node_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const (
	spanHop      = time.Millisecond      // one way between two hosts
	spanStoreHop = 10 * time.Millisecond // one way to the bucket
	spanPayload  = "Ωsecret"
)

// spanCluster is a cluster in fake time whose log "a" is written by n1. All spans go to one recorder.
type spanCluster struct {
	*streamCluster
	recorder *tracetest.SpanRecorder
	provider *sdktrace.TracerProvider
}

func inSpanCluster(t *testing.T, d wpd.Durability, script func(t *testing.T, c *spanCluster)) {
	bubble.Test(t, func(t *testing.T) {
		c := &spanCluster{recorder: tracetest.NewSpanRecorder()}
		c.provider = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(c.recorder))
		c.streamCluster = newStreamCluster(t, 3,
			testcluster.WithLinks(testcluster.Link{Delay: spanHop}, testcluster.Link{Delay: spanStoreHop}),
			testcluster.WithConfig(func(_ int, config *node.Config) {
				config.TracerProvider, config.Cluster.MovesPerSecond = c.provider, -1
			}))
		time.Sleep(time.Second) // each node has heard of the others' leases
		c.create("a", d)
		_, err := c.Node(0).Node().MoveLog(t.Context(), "a", "n1")
		require.NoError(t, err)
		c.want(204, 1, "POST", "a", "0") // attaches the log
		time.Sleep(5 * time.Second)
		script(t, c)
		time.Sleep(5 * time.Second)
		require.Len(t, c.recorder.Ended(), len(c.recorder.Started()), "every span has ended")
		for _, s := range c.recorder.Ended() {
			require.NotContains(t, fmt.Sprint(s.Name(), s.Status(), s.Events(), attribute.NewSet(s.Attributes()...).MarshalLog()), "Ω", "a span holds entry data")
		}
	})
}

// caller is the span of a program that appends. It is not recorded.
func caller(n byte, flags trace.TraceFlags) trace.SpanContext {
	return trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{0: 0xff, 15: n}, SpanID: trace.SpanID{0xff, n}, TraceFlags: flags})
}

func traceparent(c trace.SpanContext) string {
	return fmt.Sprintf("00-%s-%s-%s", c.TraceID(), c.SpanID(), c.TraceFlags())
}

func (c *spanCluster) under(parent trace.SpanContext) context.Context {
	return trace.ContextWithSpanContext(c.t.Context(), parent)
}

// writer opens a Writer of log "a".
func (c *spanCluster) writer(client *wpd.Client) *wpd.Writer {
	log, err := client.Log(c.t.Context(), "a")
	require.NoError(c.t, err)
	w, err := log.Writer(c.under(caller(0xee, trace.FlagsSampled))) // must not become the parent of appends
	require.NoError(c.t, err)
	return w
}

// only dials node i whatever the address, as through a proxy. So the client cannot go to the writer itself.
func (c *spanCluster) only(i int) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, _ string) (net.Conn, error) {
		return c.Net.Host("app").Dial(ctx, c.Node(i).Addr())
	}
}

func (c *spanCluster) tracedClient(dial func(context.Context, string) (net.Conn, error)) *wpd.Client {
	client, err := wpd.Dial(c.t.Context(), c.Node(1).Addr(), wpd.WithDialer(dial))
	require.NoError(c.t, err)
	c.t.Cleanup(func() { require.NoError(c.t, client.Close()) })
	client.SetTracerProvider(c.provider)
	return client
}

func attributeOf(s sdktrace.ReadOnlySpan, key attribute.Key) string {
	set := attribute.NewSet(s.Attributes()...)
	if v, ok := set.Value(key); ok {
		return fmt.Sprint(v.AsInterface())
	}
	return ""
}

// tree waits for uploads, and returns the spans below parent, as "name@node(children)" and by label.
func (c *spanCluster) tree(parent trace.SpanContext) (string, map[string]sdktrace.ReadOnlySpan) {
	time.Sleep(5 * time.Second)
	all, byLabel := c.recorder.Ended(), map[string]sdktrace.ReadOnlySpan{}
	var below func(trace.SpanContext) string
	below = func(parent trace.SpanContext) string {
		var children []string
		for _, s := range all {
			if s.Parent().SpanID() != parent.SpanID() || s.SpanContext().TraceID() != parent.TraceID() {
				continue
			}
			label := strings.TrimSuffix(strings.TrimPrefix(s.Name(), "wpd.")+"@"+attributeOf(s, "wpd.node"), "@")
			byLabel[label] = s
			if rest := below(s.SpanContext()); rest != "" {
				label += "(" + rest + ")"
			}
			children = append(children, label)
		}
		slices.Sort(children)
		return strings.Join(children, " ")
	}
	return below(parent), byLabel
}

func (c *spanCluster) conn(i int) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+c.Node(i).Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(c.only(i)))
	require.NoError(c.t, err)
	c.t.Cleanup(func() { require.NoError(c.t, conn.Close()) })
	return conn
}

func lasted(s sdktrace.ReadOnlySpan) time.Duration { return s.EndTime().Sub(s.StartTime()) }

// appendAsGenerated sends a batch as a generated client does, with the trace behind the data.
func (c *spanCluster) appendAsGenerated(i int, parent trace.SpanContext) {
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	log, service := c.log("a").ID(), logv1.NewLogServiceClient(c.conn(i))
	o, err := service.OpenProducer(ctx, &logv1.OpenProducerRequest{LogId: uint64(log)})
	require.NoError(c.t, err)
	var builder fragment.BatchBuilder
	require.NoError(c.t, builder.Add(nil, []byte(spanPayload)))
	data := builder.Finish(fragment.BatchMeta{Producer: fragment.ProducerID(o.GetProducerId()), ProducerEpoch: fragment.ProducerEpoch(o.GetEpoch()), FirstSeq: 1, LowestSeq: 1}).Bytes()
	stream, err := service.Append(ctx)
	require.NoError(c.t, err)
	n := uint64(parent.TraceID()[15])
	require.NoError(c.t, stream.Send(&logv1.AppendRequest{Parts: []*logv1.AppendPart{{
		Request: 1, LogId: uint64(log), BatchBytes: uint32(len(data)), Data: data,
		TraceIdHigh: 0xff << 56, TraceIdLow: n, SpanId: 0xff<<56 | n<<48, TraceFlags: uint32(parent.TraceFlags()),
	}}}))
	answer, err := stream.Recv()
	require.NoError(c.t, err)
	require.Nil(c.t, answer.GetResults()[0].GetError())
}

// TestSpansOfOneAppend sends an append through n2 to n1 by each API, and checks shape and times.
func TestSpansOfOneAppend(t *testing.T) {
	t.Parallel()
	for _, d := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
		t.Run(d.String(), func(t *testing.T) {
			inSpanCluster(t, d, func(t *testing.T, c *spanCluster) {
				stages := "queue@n1 store@n1"
				if d == wpd.DurabilityJournal {
					stages = "journal@n1 " + stages
				}
				forwarded := "forward@n2(receive@n1(" + stages + "))"
				received := "receive@n2(" + forwarded + ")"
				byWriter := func(client *wpd.Client) func(trace.SpanContext) {
					w := c.writer(client)
					return func(parent trace.SpanContext) {
						_, err := w.Append(c.under(parent), []byte(spanPayload))
						require.NoError(t, err)
					}
				}
				for n, api := range []struct {
					name, want string
					append     func(trace.SpanContext)
				}{
					{"Go client", "append(batch send(" + received + "))", byWriter(c.tracedClient(c.only(1)))},
					{"embedded client", "append(batch send(forward(receive@n1(" + stages + "))))", byWriter(c.Node(1).Client())},
					{"generated client", received, func(parent trace.SpanContext) { c.appendAsGenerated(1, parent) }},
					{"HTTP", received, func(parent trace.SpanContext) {
						c.want(204, 1, "POST", "a", `"`+spanPayload+`"`, "traceparent", traceparent(parent))
					}},
					{"EntryService", received, func(parent trace.SpanContext) {
						_, err := logv1.NewEntryServiceClient(c.conn(1)).AppendEntries(metadata.AppendToOutgoingContext(t.Context(), "traceparent", traceparent(parent)),
							&logv1.AppendEntriesRequest{Log: "a", Entries: []*logv1.Entry{{Data: []byte(spanPayload)}}})
						require.NoError(t, err)
					}},
				} {
					before := len(c.recorder.Started())
					api.append(caller(byte(n+1), 0))
					time.Sleep(5 * time.Second)
					require.Len(t, c.recorder.Started(), before, "%s: no node records what the caller has not sampled", api.name)

					parent := caller(byte(n+1), trace.FlagsSampled)
					api.append(parent)
					shape, spans := c.tree(parent)
					require.Equal(t, api.want, shape, api.name)
					writer, queue, store := spans["receive@n1"], spans["queue@n1"], spans["store@n1"]
					require.Equal(t, writer.StartTime(), queue.StartTime(), api.name)
					require.Equal(t, 2*spanStoreHop, lasted(store), api.name)
					_, _, err := c.Store.ReadRange(t.Context(), attributeOf(store, "wpd.object"), 0, 1)
					require.NoError(t, err, "%s: the span names an object of the bucket", api.name)
					durable := store
					if d == wpd.DurabilityJournal {
						durable = spans["journal@n1"]
						require.Equal(t, 2*spanHop, lasted(durable), api.name)
						require.False(t, store.StartTime().Before(writer.EndTime()), "%s: the upload follows the answer", api.name)
					}
					require.Equal(t, queue.EndTime(), durable.StartTime(), api.name)
					require.Equal(t, durable.EndTime(), writer.EndTime(), api.name)
					if forward := spans["forward@n2"]; forward != nil {
						require.Equal(t, lasted(writer)+2*spanHop, lasted(forward), api.name)
					}
					if call := spans["append"]; call != nil {
						require.Equal(t, lasted(spans["batch"])+lasted(spans["send"]), lasted(call), api.name)
						require.Equal(t, d.String(), attributeOf(call, "wpd.durability"))
						require.Equal(t, "a", attributeOf(call, "wpd.log.name"))
					}
				}
			})
		})
	}
}

// TestSpansOfSharedWork: appends share batches and fragments, and each still finds its times.
func TestSpansOfSharedWork(t *testing.T) {
	inSpanCluster(t, wpd.DurabilityBucket, func(t *testing.T, c *spanCluster) {
		const whole = "append(batch send(receive@n1(queue@n1 store@n1)))"
		client := c.tracedClient(c.only(0))
		log, err := client.Log(t.Context(), "a")
		require.NoError(t, err)
		const linger = 3 * time.Millisecond
		w, err := log.Writer(t.Context(), wpd.Linger(linger))
		require.NoError(t, err)
		other := c.writer(client)
		entry := wpd.Entry{Data: []byte(spanPayload)}
		first, lead, linked, neighbour := caller(1, trace.FlagsSampled), caller(2, trace.FlagsSampled), caller(3, trace.FlagsSampled), caller(4, trace.FlagsSampled)

		w.AppendAsync(c.under(first), entry)
		time.Sleep(time.Microsecond) // it is in flight, so the next ones linger
		w.AppendAsync(c.under(caller(9, 0)), entry)
		for range 100 {
			w.AppendAsync(c.under(lead), entry)
		}
		last := w.AppendAsync(c.under(linked), entry)
		time.Sleep(linger + time.Millisecond)
		_, err = other.AppendBatch(c.under(neighbour), []wpd.Entry{entry})
		require.NoError(t, err)
		lsn, err := last.Wait(t.Context())
		require.NoError(t, err)

		shape, leads := c.tree(lead)
		require.Equal(t, whole, shape, "the first sampled append carries the batch, and calls with one parent share a span")
		require.Equal(t, linger, lasted(leads["batch"]))
		require.Equal(t, "102", attributeOf(leads["send"], "wpd.entries"))
		shape, spans := c.tree(linked)
		require.Equal(t, "append(batch)", shape)
		require.Equal(t, fmt.Sprint(lsn), attributeOf(spans["append"], "wpd.lsn"))
		require.Len(t, spans["append"].Links(), 1)
		require.Equal(t, leads["send"].SpanContext(), spans["append"].Links()[0].SpanContext)

		shape, spans = c.tree(neighbour)
		require.Equal(t, whole, shape)
		require.Equal(t, attributeOf(leads["store@n1"], "wpd.object"), attributeOf(spans["store@n1"], "wpd.object"))
		require.Equal(t, leads["store@n1"].StartTime(), spans["store@n1"].StartTime())
		require.Positive(t, lasted(spans["queue@n1"]))
		require.Equal(t, lasted(spans["queue@n1"])+time.Millisecond, lasted(leads["queue@n1"]))
	})
}

func TestSpansOfFailures(t *testing.T) {
	inSpanCluster(t, wpd.DurabilityBucket, func(t *testing.T, c *spanCluster) {
		failed := func(s sdktrace.ReadOnlySpan, errorType string) {
			t.Helper()
			require.Equal(t, codes.Error, s.Status().Code)
			require.Equal(t, errorType, attributeOf(s, "error.type"))
		}
		w := c.writer(c.tracedClient(c.Net.Host("app").Dial))
		parent := caller(1, trace.FlagsSampled)
		_, err := w.Append(c.under(parent), []byte(spanPayload), wpd.IfTail(1))
		require.Error(t, err)
		shape, spans := c.tree(parent)
		require.Equal(t, "append(batch send(receive@n1))", shape)
		failed(spans["append"], "*api.TailError")
		failed(spans["receive@n1"], "*api.TailError")

		parent = caller(2, trace.FlagsSampled)
		_, err = w.Append(c.under(parent), make([]byte, 9<<20))
		require.Error(t, err)
		shape, spans = c.tree(parent)
		require.Equal(t, "append", shape)
		failed(spans["append"], "*api.LimitError")

		parent = caller(3, trace.FlagsSampled)
		c.want(400, 0, "POST", "a", spanPayload, "traceparent", traceparent(parent)) // the error quotes the body
		_, spans = c.tree(parent)
		failed(spans["receive@n1"], "400")

		before := len(c.recorder.Ended())
		c.want(204, 0, "POST", "a", "1", "traceparent", "00-nonsense")
		root := c.recorder.Ended()[before+2]
		require.Equal(t, "wpd.receive", root.Name())
		require.False(t, root.Parent().IsValid(), "a malformed header begins a new trace")

		// The writer dies while the batch is on its way to the store. Each attempt has a span.
		_, err = w.Append(t.Context(), nil) // reopens the producer after the refusal
		require.NoError(t, err)
		parent = caller(4, trace.FlagsSampled)
		pending := w.AppendAsync(c.under(parent), wpd.Entry{Data: []byte(spanPayload)})
		time.Sleep(spanStoreHop / 2)
		c.Kill(0)
		_, err = pending.Wait(t.Context())
		require.NoError(t, err)
		shape, spans = c.tree(parent)
		require.Greater(t, strings.Count(shape, "send"), 1, shape)
		require.Equal(t, codes.Unset, spans["append"].Status().Code)
		require.Equal(t, codes.Error, spans["store@n1"].Status().Code)
	})
}
