package node_test

import (
	"context"
	"errors"
	"io"
	"iter"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/topics"
)

// atOnce allows for the second in which a create in flight may still tell its outcome. It is fake time.
const atOnce = 1500 * time.Millisecond

// program is a client with one of everything, so that each of its calls could succeed.
type program struct {
	client   *wpd.Client
	log      *wpd.Log
	snapshot wpd.SnapshotInfo
	value    wpd.LSN
	cursor   *wpd.CursorReader
	follower *wpd.Reader
	owned    map[string]*wpd.Writer // an exclusive Writer for each of writerCalls
}

var oneEntry = []wpd.Entry{{Data: []byte("x")}}

func newProgram(t *testing.T, in *instance) *program {
	ctx := t.Context()
	p := &program{client: in.Client(), log: in.put(t, "a", "1", "2"), owned: map[string]*wpd.Writer{}}
	w, err := p.log.Writer(ctx, wpd.ProducerID("named"))
	require.NoError(t, err)
	p.value, err = w.AppendValue(ctx, strings.NewReader("value"), nil)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	p.snapshot, err = p.log.SaveSnapshot(ctx, wpd.Through(1), strings.NewReader("state"), wpd.SnapshotOptions{})
	require.NoError(t, err)
	_, err = p.client.AppendAtomic(ctx, wpd.Atomic{ID: "used", Parts: []wpd.Part{{Log: p.log, Entries: oneEntry}}})
	require.NoError(t, err)
	p.cursor, err = p.log.CursorReader(ctx, "c", wpd.Earliest)
	require.NoError(t, err)
	_, err = p.cursor.Next(ctx)
	require.NoError(t, err)
	p.follower, err = p.log.Reader(ctx, wpd.Tail, wpd.Follow())
	require.NoError(t, err)
	_, err = p.client.Subscription("s", wpd.OfLog("a")).Reset(ctx, wpd.ResetOptions{Start: "tail"})
	require.NoError(t, err)
	in.put(t, "doomed", "1")
	in.put(t, "trashed", "1")
	require.NoError(t, p.client.Delete(ctx, "trashed"))
	for name := range writerCalls {
		p.owned[name], err = in.put(t, strings.ReplaceAll(name, " ", "-")).Writer(ctx, wpd.Exclusive())
		require.NoError(t, err)
	}
	return p
}

func (p *program) close(t *testing.T) {
	require.NoError(t, p.cursor.Close())
	require.NoError(t, p.follower.Close())
}

func doNothing(context.Context, wpd.Job) error { return nil }

func firstError[T any](all iter.Seq2[T, error]) error {
	for _, err := range all {
		if err != nil {
			return err
		}
	}
	return nil
}

var writerCalls = map[string]func(context.Context, *wpd.Client, *wpd.Writer) error{
	"Append": func(ctx context.Context, _ *wpd.Client, w *wpd.Writer) error { return errOf(w.Append(ctx, nil)) },
	"AppendBatch": func(ctx context.Context, _ *wpd.Client, w *wpd.Writer) error {
		return errOf(w.AppendBatch(ctx, oneEntry, wpd.IfTail(99)))
	},
	"AppendAsync and Flush": func(ctx context.Context, _ *wpd.Client, w *wpd.Writer) error {
		pending := w.AppendAsync(ctx, oneEntry[0])
		if err := w.Flush(ctx); err != nil {
			return err
		}
		return errOf(pending.Wait(ctx))
	},
	"AppendValue": func(ctx context.Context, _ *wpd.Client, w *wpd.Writer) error {
		return errOf(w.AppendValue(ctx, strings.NewReader(strings.Repeat("v", 2<<20)), nil))
	},
	"AppendAtomic": func(ctx context.Context, c *wpd.Client, w *wpd.Writer) error {
		return errOf(c.AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{{Writer: w, Entries: oneEntry}}}))
	},
	"Append behind AppendAtomic": func(ctx context.Context, c *wpd.Client, w *wpd.Writer) error {
		short, cancel := context.WithTimeout(ctx, time.Millisecond)
		defer cancel()
		_, _ = c.AppendAtomic(short, wpd.Atomic{ID: "used", Sequence: 2, Parts: []wpd.Part{{Writer: w, Entries: oneEntry}}}) // it goes on
		return errOf(w.Append(ctx, nil))
	},
	"Confirm": func(ctx context.Context, _ *wpd.Client, w *wpd.Writer) error { return w.Confirm(ctx) },
	"Trim":    func(ctx context.Context, _ *wpd.Client, w *wpd.Writer) error { return w.Trim(ctx, 1) },
	"SaveSnapshot": func(ctx context.Context, _ *wpd.Client, w *wpd.Writer) error {
		return errOf(w.SaveSnapshot(ctx, wpd.Through(0), strings.NewReader("state"), wpd.SnapshotOptions{}))
	},
}

// calls has each call of the client that asks its node.
func (p *program) calls(ctx context.Context) map[string]func() error {
	c, l := p.client, p.log
	atomic := func(id string) func() error {
		return func() error {
			return errOf(c.AppendAtomic(ctx, wpd.Atomic{ID: id, Parts: []wpd.Part{{Log: l, Entries: oneEntry}}}))
		}
	}
	subscription := c.Subscription("s", wpd.OfLog("a"))
	grants := wpd.TokenConfig{Allow: []string{"metrics"}}
	calls := map[string]func() error{
		"Create":       func() error { return errOf(c.Create(ctx, "new", wpd.LogConfig{})) },
		"CreateOrOpen": func() error { return errOf(c.CreateOrOpen(ctx, "newer", wpd.LogConfig{})) },
		"Log":          func() error { return errOf(c.Log(ctx, "missing")) },
		"Logs":         func() error { return firstError(c.Logs(ctx, "")) },
		"Delete":       func() error { return c.Delete(ctx, "doomed") },
		"Erase":        func() error { return c.Erase(ctx, "missing") },

		"Info":             func() error { return errOf(l.Info(ctx)) },
		"Configure":        func() error { return l.Configure(ctx, func(c *wpd.LogConfig) { c.RetentionAge = time.Hour }) },
		"Tail":             func() error { return errOf(l.Tail(ctx, wpd.Linearizable())) },
		"Stable":           func() error { return errOf(l.Stable(ctx, wpd.Linearizable())) },
		"WaitUploaded":     func() error { return l.WaitUploaded(ctx, 999) },
		"CheckOrigin":      func() error { return errOf(l.CheckOrigin(ctx, "", 1)) },
		"Trim":             func() error { return l.Trim(ctx, 2) },
		"TrimBefore":       func() error { return errOf(l.TrimBefore(ctx, time.Unix(1, 0))) },
		"Hold":             func() error { return errOf(l.Hold(ctx, "h", 2)) },
		"Release":          func() error { return l.Release(ctx, "h") },
		"ResumeRetention":  func() error { return errOf(c.ResumeRetention(ctx)) },
		"Writer":           func() error { return errOf(l.Writer(ctx, wpd.ProducerID("other"))) },
		"exclusive Writer": func() error { return errOf(l.Writer(ctx, wpd.Exclusive())) },
		"ReleaseExclusive": func() error { return l.ReleaseExclusive(ctx) },
		"Producer":         func() error { return errOf(l.Producer(ctx, "named")) },
		"Producers":        func() error { return firstError(l.Producers(ctx)) },
		"DeleteProducer":   func() error { return l.DeleteProducer(ctx, "named") },

		"Read":      func() error { return firstError(l.Read(ctx, wpd.Earliest, wpd.Linearizable())) },
		"follow":    func() error { return errOf(p.follower.Next(ctx)) },
		"Get":       func() error { return errOf(l.Get(ctx, 1, wpd.Linearizable())) },
		"OpenValue": func() error { return errOf(l.OpenValue(ctx, p.value)) },

		"AppendIf": func() error {
			return errOf(c.AppendIf(ctx, "a", wpd.Conditional{Entries: oneEntry, IfTail: 1, ID: "late"}))
		},
		"AppendIf to a new log": func() error {
			return errOf(c.AppendIf(ctx, "newest", wpd.Conditional{Entries: oneEntry, IfTail: 1, ID: "first", Create: &wpd.LogConfig{}}))
		},

		"AppendAtomic":             atomic(""),
		"AppendAtomic with an id":  atomic("new"),
		"AppendAtomic, a repeated": atomic("used"),

		"CursorReader": func() error { return errOf(l.CursorReader(ctx, "d", wpd.Earliest)) },
		"Commit":       func() error { return p.cursor.Commit(ctx) },
		"SetCursor":    func() error { return errOf(l.SetCursor(ctx, "e", wpd.Earliest)) },
		"HoldCursor":   func() error { return errOf(l.HoldCursor(ctx, "c", true)) },
		"DeleteCursor": func() error { return l.DeleteCursor(ctx, "c") },
		"Cursor":       func() error { return errOf(l.Cursor(ctx, "c")) },
		"Cursors":      func() error { return firstError(l.Cursors(ctx)) },

		"Work":                func() error { return subscription.Work(ctx, wpd.WorkOptions{Start: "tail"}, doNothing) },
		"Subscription.Info":   func() error { return errOf(subscription.Info(ctx)) },
		"Subscription.Reset":  func() error { return errOf(subscription.Reset(ctx, wpd.ResetOptions{})) },
		"Subscription.Skip":   func() error { return subscription.Skip(ctx, 0, 1) },
		"Subscription.Delete": func() error { return c.Subscription("other", wpd.OfLog("a")).Delete(ctx) },
		"Subscriptions":       func() error { return firstError(c.Subscriptions(ctx, "")) },

		"SaveSnapshot": func() error {
			return errOf(l.SaveSnapshot(ctx, wpd.Through(2), strings.NewReader("state"), wpd.SnapshotOptions{}))
		},
		"Snapshots":      func() error { return errOf(l.Snapshots(ctx)) },
		"DeleteSnapshot": func() error { return l.DeleteSnapshot(ctx, p.snapshot.ID) },
		"OpenSnapshot": func() error {
			s, err := l.OpenSnapshot(ctx)
			if err != nil {
				return err
			}
			return errors.Join(errOf(io.Copy(io.Discard, s)), s.Close())
		},
		"Fork":           func() error { return errOf(l.Fork(ctx, "fork", wpd.ForkOptions{})) },
		"Fork at an LSN": func() error { return errOf(l.Fork(ctx, "early", wpd.ForkOptions{At: 2})) },

		"Trash":          func() error { return firstError(c.Trash(ctx, "")) },
		"RestoreTrash":   func() error { return errOf(c.RestoreTrash(ctx, wpd.TrashRestore{Name: "trashed"})) },
		"PurgeTrash":     func() error { return errOf(c.PurgeTrash(ctx, "trashed", 0)) },
		"EmptyTrash":     func() error { return errOf(c.EmptyTrash(ctx)) },
		"TrashWindow":    func() error { return errOf(c.TrashWindow(ctx)) },
		"SetTrashWindow": func() error { return c.SetTrashWindow(ctx, time.Hour) },

		"CreateToken": func() error {
			_, _, err := c.CreateToken(ctx, "token", grants)
			return err
		},
		"SetToken":    func() error { return errOf(c.SetToken(ctx, "token", wpd.TokenChange{Add: grants.Allow})) },
		"Tokens":      func() error { return errOf(c.Tokens(ctx)) },
		"RevokeToken": func() error { return c.RevokeToken(ctx, "token") },
		"ResumeToken": func() error { return c.ResumeToken(ctx, "token") },

		"GCStatus":    func() error { return errOf(c.GCStatus(ctx)) },
		"SetGCPaused": func() error { return c.SetGCPaused(ctx, true) },
		"RunGC":       func() error { return errOf(c.RunGC(ctx)) },
		"StartGC":     func() error { return c.StartGC(ctx) },
		"PlanGC":      func() error { return errOf(c.PlanGC(ctx, nil)) },
		"Usage":       func() error { return errOf(c.Usage(ctx, "")) },
	}
	for name, call := range writerCalls {
		calls["Writer: "+name] = func() error { return call(ctx, c, p.owned[name]) }
	}
	return calls
}

func closesAtOnce(t *testing.T, in *instance) {
	began := time.Now()
	if err := in.Close(); err != nil {
		require.ErrorIs(t, err, node.ErrSuperseded, "only a Writer's last append may fail")
	}
	require.Less(t, time.Since(began), atOnce)
}

func TestSupersededNodeRefusesEveryCall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		old := b.start()
		defer old.kill()
		p := newProgram(t, old)
		defer p.close(t)
		defer b.start().kill()
		<-old.Done()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for name, call := range p.calls(ctx) {
			began := time.Now()
			err := call()
			assert.ErrorIs(t, err, node.ErrSuperseded, name)
			assert.NotErrorIs(t, err, wpd.ErrUncertain, name)
			assert.NotErrorIs(t, err, wpd.ErrUnavailable, name)
			assert.Zero(t, time.Since(began), name)
		}
		closesAtOnce(t, old)
	})
}

// interrupt makes calls at an instance that has a successor but cannot reach the bucket, and then lets it find out. It
// returns the errors of the calls that were still waiting. stays says that the instance's writes hang even then.
func interrupt(t *testing.T, b *statelessBucket, old *instance, calls map[string]func() error, stays bool) map[string]error {
	reads := old.faults.Add(blobtest.Fault{Kind: blobtest.Read, Hang: true})
	fragments := old.faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true, Match: func(op blobtest.Op) bool { return !strings.HasPrefix(op.Key, metalog.Prefix) }})
	records := old.faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
	b.config.Listener = nil
	defer b.start().kill()

	var mu sync.Mutex
	failures := map[string]error{}
	var wg sync.WaitGroup
	for name, call := range calls {
		wg.Go(func() {
			err := call()
			mu.Lock()
			defer mu.Unlock()
			failures[name] = err
		})
	}
	time.Sleep(100 * time.Millisecond)
	synctest.Wait()
	require.NoError(t, old.Err(), "it does not know yet")
	mu.Lock()
	clear(failures)
	mu.Unlock()

	reads.Remove()
	records.Remove()
	if !stays {
		fragments.Remove()
	}
	defer fragments.Remove()
	<-old.Done()
	began := time.Now()
	wg.Wait()
	assert.Less(t, time.Since(began), atOnce)
	return failures
}

func TestSupersededNodeEndsWaitingCalls(t *testing.T) {
	for name, stays := range map[string]bool{"its writes are refused": false, "its writes hang": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				b := newStatelessBucket(t)
				old := b.start()
				defer old.kill()
				p := newProgram(t, old)
				defer p.close(t)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				failures := interrupt(t, b, old, p.calls(ctx), stays)
				for _, name := range []string{"AppendAtomic", "Writer: AppendAtomic", "Writer: Append", "Commit", "Cursor", "Fork", "follow", "RunGC", "Tokens", "Work"} {
					assert.Contains(t, failures, name, "it was waiting")
				}
				for name, err := range failures {
					assert.ErrorIs(t, err, node.ErrSuperseded, name)
				}
				assert.ErrorIs(t, failures["Writer: Append"], wpd.ErrUncertain, "its batch was on its way")
				closesAtOnce(t, old)
			})
		})
	}
}

// A gRPC client must take a superseded node for one that stops, so that it looks for the successor.
func TestSupersededNodeOverGRPC(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var network testcluster.Network
		b := newStatelessBucket(t)
		b.config.Listener = network.Listen()
		old := b.start()
		defer old.kill()
		p := newProgram(t, old)
		defer p.close(t)
		_, err := node.Router(old.Node).Topics().Create(t.Context(), "t", 1, topics.Config{}, false)
		require.NoError(t, err)
		conn, err := grpc.NewClient("passthrough:///"+inMemoryAddr, grpc.WithContextDialer(network.DialContext), grpc.WithTransportCredentials(insecure.NewCredentials()))
		require.NoError(t, err)
		defer func() { require.NoError(t, conn.Close()) }()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		log := uint64(p.log.ID())
		groups := logv1.NewGroupServiceClient(conn)
		transactions := logv1.NewTransactionServiceClient(conn)
		calls := map[string]func() error{
			"AppendAtomic": func() error {
				part := &logv1.AtomicPart{LogId: log, Entries: []*logv1.Entry{{Data: []byte("x")}}}
				return errOf(transactions.AppendAtomic(ctx, &logv1.AppendAtomicRequest{Id: "used", Sequence: 1, Parts: []*logv1.AtomicPart{part}}))
			},
			"ListTransactions": func() error { return errOf(transactions.ListTransactions(ctx, &logv1.ListTransactionsRequest{})) },
			"GetCursor": func() error {
				return errOf(logv1.NewCursorServiceClient(conn).GetCursor(ctx, &logv1.GetCursorRequest{LogId: log, Name: "c"}))
			},
			"ListGroups": func() error { return errOf(groups.ListGroups(ctx, &logv1.ListGroupsRequest{})) },
			"GetGroup":   func() error { return errOf(groups.GetGroup(ctx, &logv1.GetGroupRequest{Name: "g"})) },
			"CreateTopic": func() error {
				return errOf(logv1.NewTopicServiceClient(conn).CreateTopic(ctx, &logv1.CreateTopicRequest{Name: "u", Partitions: 1}))
			},
			"ForkTopic": func() error {
				return errOf(logv1.NewTopicForkServiceClient(conn).ForkTopic(ctx, &logv1.ForkTopicRequest{Source: "t", Name: "v"}))
			},
		}
		failures := interrupt(t, b, old, calls, false)
		require.Len(t, failures, len(calls), "all were waiting")
		for name, err := range failures {
			assert.ErrorContains(t, err, node.ErrSuperseded.Error(), name)
			assert.Contains(t, []codes.Code{codes.Unavailable, codes.Unknown}, status.Code(err), name)
		}

		methods := logMethods()
		require.Greater(t, len(methods), 50)
		began := time.Now()
		for _, method := range methods {
			stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
			require.NoError(t, err)
			err = stream.RecvMsg(&emptypb.Empty{})
			assert.ErrorContains(t, err, node.ErrSuperseded.Error(), method)
			assert.Equal(t, codes.Unavailable, status.Code(err), method)
		}
		require.Less(t, time.Since(began), atOnce)
		closesAtOnce(t, old)
	})
}

// logMethods lists the calls of all services for clients.
func logMethods() (methods []string) {
	protoregistry.GlobalFiles.RangeFilesByPackage("wpd.log.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			service := f.Services().Get(i)
			for j := range service.Methods().Len() {
				methods = append(methods, "/"+string(service.FullName())+"/"+string(service.Methods().Get(j).Name()))
			}
		}
		return true
	})
	return methods
}
