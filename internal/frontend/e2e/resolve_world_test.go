package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
)

// via is the way of a call into the cluster. The first node writes all logs.
type via struct {
	node     int
	embedded bool
}

var vias = []via{{0, true}, {0, false}, {1, true}, {1, false}}

func (v via) String() string {
	client := map[bool]string{true: "embedded", false: "over gRPC"}[v.embedded]
	return client + []string{" at the writer", " at a forwarding node"}[v.node]
}

// callerNext is the caller's position, and the tail of a live log that no call has touched. The recovery finds
// one entry, so the entries from LSN 2 on are not those that a caller of the old incarnation has seen.
const callerNext = 4

// neverGiven is an id of a log or a producer, or a generation, that the cluster does not reach, even after a recovery.
const neverGiven = 1 << 40

// namedLog is what a caller knows of a log.
type namedLog struct {
	name        string
	id          uint64
	incarnation uint64
	origin      string
	resume      string // of an AppendStream
	epoch       uint64 // of the cursor "committed"
	snapshot    uint64
	unused      string // a name that nothing has, and no other call gets
}

// caseLog is a log in one of the cases.
type caseLog struct {
	namedLog
	logCase logCase
	filled  bool // false: the caller has no origin and no stream, and the log has only entries
	handles map[via]*wpd.Log
}

// goCall has the arguments of a method.
type goCall struct {
	namedLog
	ctx    context.Context
	client *wpd.Client
	log    *wpd.Log // nil unless the row names its log by id
}

type resolveWorld struct {
	*world
	logs    []*caseLog
	clients map[via]*wpd.Client
	conns   []*grpc.ClientConn
	rpcs    map[string]method
	secret  string
	tried   int
}

func newResolveWorld(t *testing.T) *resolveWorld {
	noBalancer := testcluster.WithConfig(func(_ int, c *node.Config) { c.Cluster.MovesPerSecond = -1 })
	w := &resolveWorld{world: newWorld(t, 3, noBalancer), clients: map[via]*wpd.Client{}, rpcs: map[string]method{}}
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	t.Cleanup(cancel)
	w.ctx = ctx
	w.secret = w.root()
	for _, m := range methods("wpd.log.", "wpd.admin.") {
		w.rpcs[rowName(m)] = m
	}
	return w
}

// plan returns a log that build will bring into a case.
func (w *resolveWorld) plan(lc logCase, filled bool) *caseLog {
	l := &caseLog{logCase: lc, filled: filled, handles: map[via]*wpd.Log{}}
	l.name = fmt.Sprintf("log-%d", len(w.logs))
	l.epoch = 1 // a log that is not filled needs well-formed requests too
	l.snapshot = neverGiven
	w.logs = append(w.logs, l)
	return l
}

// build brings the planned logs into their cases. The gRPC clients and their handles outlive the recovery.
func (w *resolveWorld) build() {
	w.connect(false)
	for _, l := range w.logs {
		if l.logCase == staleIncarnation {
			w.fill(l, w.log(l.name))
			w.remember(l)
			w.openHandles(l)
		}
	}
	before := w.incarnation()
	w.recoverCluster()
	w.connect(true)
	require.NotEqual(w.t, before, w.incarnation())

	for _, l := range w.logs {
		switch l.logCase {
		case missingLog:
			l.id = neverGiven
		case staleIncarnation:
			_, err := w.Node(0).Node().MoveLog(w.ctx, l.name, "n1")
			require.NoError(w.t, err)
			w.openHandles(l)
			w.appendTo(l.handles[vias[0]], callerNext-2)
		default:
			w.replace(l)
		}
	}
	for _, l := range w.logs {
		w.awaitName(l)
	}
}

// connect makes the gRPC clients, or the embedded ones, and new connections for RPCs.
func (w *resolveWorld) connect(embedded bool) {
	for _, v := range vias {
		switch {
		case v.embedded != embedded:
		case embedded:
			w.clients[v] = w.Node(v.node).Client()
		default:
			w.clients[v] = w.client(v.node, w.secret)
		}
	}
	w.conns = []*grpc.ClientConn{w.conn(0), w.conn(1)}
}

func (w *resolveWorld) incarnation() uint64 {
	hello, err := logv1.NewLogServiceClient(w.conns[0]).Hello(with(w.ctx, w.secret), &logv1.HelloRequest{})
	require.NoError(w.t, err)
	return hello.GetIncarnation()
}

// recoverCluster goes on with the first node's metadata, after the other nodes have lost theirs.
func (w *resolveWorld) recoverCluster() {
	w.Kill(w.All()...)
	w.Wipe(1)
	w.Wipe(2)
	w.SaveDir(0) // waits until the killed node has left its directory
	first := w.Node(0)
	recovery, err := node.OpenRecovery(w.ctx, node.RecoverConfig{Store: bucketOn(w.Store), DataDir: first.Dir, Name: first.Name})
	require.NoError(w.t, err)
	_, err = recovery.Look(w.ctx)
	require.NoError(w.t, err)
	_, err = recovery.Run(w.ctx)
	require.NoError(w.t, errors.Join(err, recovery.Close()))
	w.Start(0)
	w.Start(1, 2)
	w.AwaitReady()
}

// replace makes a log that the caller knows, and takes its name away.
func (w *resolveWorld) replace(l *caseLog) {
	name := l.name
	if l.logCase == twoLogs {
		l.name += "-other"
	}
	_, err := w.clients[vias[0]].Create(w.ctx, l.name, wpd.LogConfig{})
	require.NoError(w.t, err)
	w.remember(l)
	w.openHandles(l)
	l.name = name
	if l.logCase != twoLogs {
		require.NoError(w.t, w.clients[vias[0]].Delete(w.ctx, name))
	}
	if l.logCase != deletedLog {
		log := w.log(name)
		w.fill(l, log)
		w.appendTo(log, callerNext-2)
	}
}

// fill gives a new log one entry, and whatever the calls ask for.
func (w *resolveWorld) fill(l *caseLog, log *wpd.Log) {
	w.appendTo(log, 1)
	if !l.filled {
		return
	}
	snapshot, err := log.SaveSnapshot(w.ctx, wpd.Through(1), strings.NewReader("state"), wpd.SnapshotOptions{})
	require.NoError(w.t, err)
	l.snapshot = uint64(snapshot.ID)
	_, err = log.SetCursor(w.ctx, "c", wpd.Earliest)
	require.NoError(w.t, err)
	open := &logv1.OpenCursorRequest{Log: log.Name(), Name: "committed", Start: &logv1.CursorStart{}}
	cursor, err := logv1.NewCursorServiceClient(w.conns[0]).OpenCursor(with(w.ctx, w.secret), open)
	require.NoError(w.t, err)
	l.epoch = cursor.GetCursor().GetEpoch()
}

func (w *resolveWorld) appendTo(log *wpd.Log, entries int) {
	writer, err := log.Writer(w.ctx, wpd.ProducerID("p"))
	require.NoError(w.t, err)
	_, err = writer.AppendBatch(w.ctx, make([]wpd.Entry, entries))
	require.NoError(w.t, errors.Join(err, writer.Close()))
}

// remember notes what a caller learns of the log that has the name now.
func (w *resolveWorld) remember(l *caseLog) {
	log, err := w.clients[via{}].Log(w.ctx, l.name)
	require.NoError(w.t, err)
	l.id = uint64(log.ID())
	l.incarnation = w.incarnation()
	if !l.filled {
		return
	}
	l.origin, err = log.CheckOrigin(w.ctx, "", 0)
	require.NoError(w.t, err)
	responses, err := w.call(w.ctx, 0, "EntryService/AppendStream", streamOpen(&logv1.StreamOpen{LogId: l.id, Producer: "resumed"}))
	require.NoError(w.t, err)
	l.resume = responses[0].(*logv1.AppendStreamResponse).GetOpened().GetResume()
}

// openHandles gets a handle from each client that has not given one yet.
func (w *resolveWorld) openHandles(l *caseLog) {
	for v, client := range w.clients {
		if l.handles[v] == nil {
			log, err := client.Log(w.ctx, l.name)
			require.NoError(w.t, err)
			l.handles[v] = log
		}
	}
}

// awaitName waits until no node lags behind a deletion, and checks that the first node writes a live log.
func (w *resolveWorld) awaitName(l *caseLog) {
	if l.logCase == deletedLog || l.logCase == staleID {
		w.Await("the deletion of "+l.name, func() bool {
			log, err := w.Node(1).Client().Log(w.ctx, l.name)
			return errors.Is(err, wpd.ErrNotFound) || err == nil && uint64(log.ID()) != l.id
		})
	}
	if l.logCase != missingLog && l.logCase != deletedLog {
		require.Equal(w.t, 0, w.Writer(l.name))
	}
}

// try makes the call of a trial.
func (w *resolveWorld) try(x trial) error {
	w.tried++
	l := x.log.namedLog
	l.unused = fmt.Sprintf("unused-%d", w.tried)
	switch x.naming {
	case byID:
		l.name = ""
	case byName:
		l.id = 0
	}
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
	defer cancel()
	if x.method == nil {
		_, err := w.call(ctx, x.via.node, x.name, x.request(l), x.then)
		return err
	}
	c := goCall{namedLog: l, ctx: ctx, client: w.clients[x.via], log: x.log.handles[x.via]}
	if x.naming == byID && x.logCase == missingLog { // a program cannot get a handle to make the call with
		return errOf(c.client.Log(ctx, x.log.name))
	}
	return x.method(c)
}

// call sends the messages that are not nil, and returns all responses. An error in a response counts as the call's.
func (w *resolveWorld) call(ctx context.Context, at int, name string, messages ...proto.Message) (responses []proto.Message, _ error) {
	m, ok := w.rpcs[name]
	require.True(w.t, ok, "there is no RPC %s", name)
	ctx, cancel := context.WithCancel(with(ctx, w.secret))
	defer cancel()
	s, err := w.conns[at].NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/"+m.String())
	require.NoError(w.t, err)
	for _, message := range messages {
		if message == nil {
			continue
		}
		if err := s.SendMsg(message); err != io.EOF { // then the response says why
			require.NoError(w.t, err)
		}
	}
	require.NoError(w.t, s.CloseSend())
	for {
		response := newMessage(w.t, m.Output())
		err := s.RecvMsg(response)
		if err == io.EOF {
			return responses, nil
		}
		if err != nil {
			return nil, rpc.FromStatus(err, true)
		}
		if failure := failureIn(response); failure != nil {
			return nil, rpc.FromError(failure)
		}
		responses = append(responses, response)
	}
}

func failureIn(response proto.Message) *logv1.Error {
	switch r := response.(type) {
	case *logv1.AppendResponse:
		if len(r.GetResults()) > 0 {
			return r.GetResults()[0].GetError()
		}
	case *logv1.CheckFencesResponse:
		if len(r.GetFailures()) > 0 {
			return r.GetFailures()[0].GetError()
		}
	case *logv1.PreviewChangeResponse:
		return r.GetRefusal()
	}
	return nil
}
