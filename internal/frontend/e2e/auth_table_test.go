package e2e

import (
	"context"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

type method struct{ protoreflect.MethodDescriptor }

func (m method) String() string { return fmt.Sprintf("%s/%s", m.Parent().FullName(), m.Name()) }

// methods returns the RPCs of all services that a node links, in the packages that begin so.
func methods(prefixes ...string) (all []method) {
	for f := range protoregistry.GlobalFiles.RangeFiles {
		if !slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(string(f.Package()), p) }) {
			continue
		}
		for i := range f.Services().Len() {
			for j := range f.Services().Get(i).Methods().Len() {
				all = append(all, method{f.Services().Get(i).Methods().Get(j)})
			}
		}
	}
	slices.SortFunc(all, func(a, b method) int { return strings.Compare(a.String(), b.String()) })
	return all
}

func TestEveryRPCHasARule(t *testing.T) {
	all := methods("wpd.", "grpc.health.", "grpc.reflection.")
	require.Greater(t, len(all), 50)
	for _, m := range all {
		require.True(t, auth.HasRule(m.String()), "%s has no rule in internal/security/auth/rules.go", m)
	}
}

func newMessage(t *testing.T, d protoreflect.MessageDescriptor) proto.Message {
	mt, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	require.NoError(t, err)
	return mt.New().Interface()
}

// requests returns a request for each way in which an RPC can name the log.
func requests(t *testing.T, m method, log *wpd.Log) []proto.Message {
	switch m.Name() {
	case "GetLog":
		return []proto.Message{
			&logv1.GetLogRequest{Log: &logv1.GetLogRequest_Name{Name: log.Name()}},
			&logv1.GetLogRequest{Log: &logv1.GetLogRequest_Id{Id: uint64(log.ID())}},
		}
	case "AppendAtomic":
		return []proto.Message{
			&logv1.AppendAtomicRequest{Id: "wpd-atomic-x", Parts: []*logv1.AtomicPart{{Log: log.Name()}}},
			&logv1.AppendAtomicRequest{Id: "wpd-atomic-x", Parts: []*logv1.AtomicPart{{LogId: uint64(log.ID())}}},
		}
	case "PreviewChange":
		return []proto.Message{
			&logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_DeleteLog{DeleteLog: &logv1.DeleteLogRequest{LogId: uint64(log.ID())}}},
			&logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_DeleteTopic{DeleteTopic: &logv1.DeleteTopicRequest{Name: log.Name()}}},
		}
	case "AppendStream":
		return []proto.Message{
			&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Open{Open: &logv1.StreamOpen{Log: log.Name(), Producer: "p"}}},
			&logv1.AppendStreamRequest{Kind: &logv1.AppendStreamRequest_Open{Open: &logv1.StreamOpen{LogId: uint64(log.ID()), Producer: "p"}}},
		}
	case "CheckFences":
		return []proto.Message{&logv1.CheckFencesRequest{Claims: []*logv1.FenceClaim{{LogId: uint64(log.ID())}}}}
	case "AppendAtomicStream":
		var heads []proto.Message
		for _, part := range []*logv1.AtomicPart{{Log: log.Name(), Generation: 1}, {LogId: uint64(log.ID()), Generation: 1}} {
			request := &logv1.AppendAtomicRequest{Id: "wpd-atomic-x", Parts: []*logv1.AtomicPart{part}}
			heads = append(heads, &logv1.AppendAtomicStreamRequest{Head: &logv1.AtomicHead{Request: request}})
		}
		return heads
	case "AppendValue": // the header is malformed, so that the handler waits for no further message
		headers := []*logv1.Header{{Key: "k", BinaryKey: []byte("k")}}
		return []proto.Message{
			&logv1.AppendValueRequest{Log: log.Name(), Headers: headers},
			&logv1.AppendValueRequest{LogId: uint64(log.ID()), Headers: headers},
		}
	case "ReadPrefix":
		return []proto.Message{&logv1.ReadPrefixRequest{Prefix: log.Name()}}
	case "ListTransactions":
		return []proto.Message{&logv1.ListTransactionsRequest{}}
	case "GetTransaction":
		return []proto.Message{&logv1.GetTransactionRequest{Id: log.Name()}}
	case "AbortTransaction":
		return []proto.Message{&logv1.AbortTransactionRequest{Id: log.Name()}}
	case "CreateLog":
		return []proto.Message{&logv1.CreateLogRequest{Name: log.Name()}}
	case "AppendIf":
		return []proto.Message{&logv1.AppendIfRequest{Log: log.Name()}}
	case "CreateImport":
		return []proto.Message{&logv1.CreateImportRequest{Name: log.Name()}}
	case "RestoreTrash":
		return []proto.Message{&logv1.RestoreTrashRequest{Name: log.Name()}, &logv1.RestoreTrashRequest{Name: log.Name(), NewName: log.Name()}}
	case "PurgeTrash":
		return []proto.Message{&logv1.PurgeTrashRequest{Name: log.Name()}}
	case "ForkTopic":
		return []proto.Message{&logv1.ForkTopicRequest{Source: log.Name(), Name: log.Name()}}
	case "ForkLog":
		return []proto.Message{&logv1.ForkLogRequest{LogId: uint64(log.ID()), Name: log.Name()}}
	case "Append":
		var b fragment.BatchBuilder
		require.NoError(t, b.Add(nil, []byte("x")))
		data := b.Finish(fragment.BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: 1}).Bytes()
		return []proto.Message{&logv1.AppendRequest{Parts: []*logv1.AppendPart{{Request: 1, LogId: uint64(log.ID()), BatchBytes: uint32(len(data)), Data: data}}}}
	}
	if f := m.Input().Fields().ByName("subscription"); f != nil {
		var all []proto.Message
		for _, ref := range []*logv1.SubscriptionRef{{Name: "s", Log: log.Name()}, {Name: "s", Prefix: log.Name()}} {
			r := newMessage(t, m.Input())
			r.ProtoReflect().Set(f, protoreflect.ValueOfMessage(ref.ProtoReflect()))
			all = append(all, r)
		}
		if m.Name() == "GetSubscription" { // a token that may read only the log may call it, but not for the prefix
			return all[:1]
		}
		return all
	}
	r := newMessage(t, m.Input())
	if f := m.Input().Fields().ByName("log_id"); f != nil {
		r.ProtoReflect().Set(f, protoreflect.ValueOfUint64(uint64(log.ID())))
	} else if f := m.Input().Fields().ByName("name"); f != nil && (m.Parent().Name() == "TopicService" || m.Parent().Name() == "GroupService") {
		r.ProtoReflect().Set(f, protoreflect.ValueOfString(log.Name()))
	}
	return []proto.Message{r}
}

// begin makes a call of any kind. next returns the error of its next response.
func begin(ctx context.Context, t *testing.T, cc *grpc.ClientConn, m method, request proto.Message) (next func() error) {
	s, err := cc.NewStream(ctx, &grpc.StreamDesc{ClientStreams: m.IsStreamingClient(), ServerStreams: m.IsStreamingServer()}, "/"+m.String())
	require.NoError(t, err)
	if request != nil {
		if err := s.SendMsg(request); err != io.EOF { // then the response says why
			require.NoError(t, err)
		}
	}
	return func() error {
		response := newMessage(t, m.Output())
		if err := s.RecvMsg(response); err != nil {
			return rpc.FromStatus(err, true)
		}
		if r, ok := response.(*logv1.AppendResponse); ok {
			return rpc.FromError(r.GetResults()[0].GetError())
		}
		if r, ok := response.(*logv1.CheckFencesResponse); ok && len(r.GetFailures()) > 0 {
			return rpc.FromError(r.GetFailures()[0].GetError())
		}
		return nil
	}
}

// documented returns the first column of the table in docs/operations/tokens.md, by RPC. So the test's
// expectations do not come from the rules that it tests.
func documented(t *testing.T) map[protoreflect.Name]string {
	page, err := os.ReadFile("../../../docs/operations/tokens.md")
	require.NoError(t, err)
	_, table, _ := strings.Cut(string(page), "| needs |")
	table, _, _ = strings.Cut(table, "\n\n")
	needs := make(map[protoreflect.Name]string)
	for _, row := range strings.Split(table, "\n")[2:] {
		cells := strings.Split(row, "|")
		for _, name := range regexp.MustCompile("`(\\w+)`").FindAllStringSubmatch(cells[2], -1) {
			needs[protoreflect.Name(name[1])] = strings.TrimSpace(cells[1])
		}
	}
	return needs
}

// TestEveryRPC calls each RPC with each kind of token, at the log's writer and at a node that forwards.
func TestEveryRPC(t *testing.T) {
	needs := documented(t)
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		never := wpd.TokenConfig{}
		invalid := map[string]string{
			"no token":      "",
			"unknown token": secret.New(),
			"expired":       w.token("old", wpd.TokenConfig{Lifetime: time.Millisecond}, "admin"),
			"was revoked":   w.token("gone", never, "admin"),
		}
		require.NoError(t, w.Client().RevokeToken(w.ctx, "gone"))
		time.Sleep(time.Second)
		tokens := []struct {
			secret string
			allows string // matches the first column of the table
		}{
			{w.token("near", never, "admin:orders/a/*", "admin:orders", "admin:orders/ab", "admin:orders/A*", "admin:rders/*"), "valid"},
			{w.token("metrics", never, "metrics"), "valid|metrics"},
			{w.token("create", never, "create:*"), "valid|any|create$"},
			{w.token("append", never, "append:orders/*"), "valid|any|^append"},
			{w.token("read", never, "read:orders/a"), "valid|any|read$"},
			{w.token("follow", never, "read:orders/*"), "valid|any|read$|^read on the whole prefix"},
			{w.token("cursor", never, "cursor:orders/a"), "valid|any|^cursor"},
			{w.token("worker", never, "read,cursor:orders/*"), "valid|any|read$|^read on the whole prefix|^cursor|^both"},
			{w.token("trim", never, "trim:orders/a*"), "valid|any|trim"},
			{w.token("delete", never, "delete:o*"), "valid|any|delete"},
			{w.token("owner", never, "admin:orders/*"), "valid|any|create|append|read|cursor|trim|delete|admin on the log"},
			{w.token("group", never, "group:orders/*"), "valid|group"},
			{w.token("describe", never, "describe:orders/*"), "valid|any|describe"},
			{w.token("transaction", never, "transaction:orders/*"), "valid|transaction"},
			{w.token("admin", never, "admin"), ""},
		}
		log := w.log("orders/a")
		for at := range 2 {
			cc := w.conn(at)
			call := func(ctx context.Context, m method, request proto.Message) error {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				return begin(ctx, t, cc, m, request)()
			}
			for _, m := range methods("wpd.peer.") {
				require.Regexp(t, "node", call(with(w.ctx, w.root()), m, newMessage(t, m.Input())), m)
			}
			for _, m := range slices.DeleteFunc(methods("wpd."), func(m method) bool { return strings.HasPrefix(m.String(), "wpd.peer.") }) {
				for i := range requests(t, m, log) {
					for cause, secret := range invalid {
						err := call(with(w.ctx, secret), m, requests(t, m, log)[i])
						require.ErrorIs(t, err, api.ErrUnauthenticated, "%s, %s", m, cause)
						require.ErrorContains(t, err, cause, m)
					}
					forwarded := metadata.AppendToOutgoingContext(with(w.ctx, w.root()), rpc.MetadataForwarded, "1")
					require.ErrorIs(t, call(forwarded, m, requests(t, m, log)[i]), api.ErrNotAllowed, m)
					for n, token := range tokens {
						request := requests(t, m, log)[i]
						err := call(with(w.ctx, token.secret), m, request)
						if !regexp.MustCompile(token.allows).MatchString(needs[m.Name()]) {
							require.ErrorIs(t, err, api.ErrNotAllowed, "%s, token %d", m, n)
							require.NotErrorIs(t, err, api.ErrUnauthenticated, m)
							if n < 2 && !strings.Contains(fmt.Sprint(request), log.Name()) {
								require.NotContains(t, err.Error(), log.Name(), "%s tells the name of a log", m)
							}
							continue
						}
						require.NotErrorIs(t, err, api.ErrNotAllowed, "%s, token %d; is the call in docs/operations/tokens.md?", m, n)
						require.NotErrorIs(t, err, api.ErrUnavailable, m)
						if m.Name() == "DeleteLog" || m.Name() == "DeleteTopic" {
							require.NoError(t, err)
							log = w.log("orders/a")
						}
					}
				}
			}
		}
	})
}

// TestOpenCallsEnd opens each call that can stay open, and then revokes its token or lets it expire.
func TestOpenCallsEnd(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		log := w.log("orders/a")
		open := map[protoreflect.Name]proto.Message{
			"Read":          &logv1.ReadRequest{LogId: uint64(log.ID()), Follow: true},
			"GetTail":       &logv1.GetTailRequest{LogId: uint64(log.ID()), Level: &logv1.Level{AtLeastLsn: 99}},
			"ReadEntries":   &logv1.ReadEntriesRequest{Log: log.Name(), Follow: true},
			"FilterEntries": &logv1.FilterEntriesRequest{Log: log.Name(), Follow: true, Where: "false"},
			"ReadPrefix":    &logv1.ReadPrefixRequest{Prefix: "orders/", Follow: true},
			"Pull":          &logv1.PullRequest{Subscription: &logv1.SubscriptionRef{Name: "s", Log: log.Name()}, WaitMicros: 60e6},
			"Append":        nil,
			"AppendStream":  nil,
			"WatchStats":    nil,
		}
		for _, cause := range []string{"was revoked", "expired"} {
			ctx := with(w.ctx, w.token("short", wpd.TokenConfig{Lifetime: 2 * time.Second}, "admin"))
			ended := make(chan error, 2*len(open))
			for at := range 2 {
				for _, m := range methods("wpd.log.", "wpd.admin.") {
					request, ok := open[m.Name()]
					if !ok {
						continue
					}
					if request == nil && !m.IsStreamingClient() {
						request = newMessage(t, m.Input())
					}
					next := begin(ctx, t, w.conn(at), m, request)
					go func() {
						err := next()
						for err == nil {
							err = next()
						}
						ended <- fmt.Errorf("%s: %w", m, err)
					}()
				}
			}
			time.Sleep(time.Second)
			require.Empty(t, ended)
			if cause == "expired" {
				time.Sleep(time.Second)
			} else {
				require.NoError(t, w.Client().RevokeToken(w.ctx, "short"))
			}
			time.Sleep(500 * time.Millisecond)
			require.Len(t, ended, cap(ended))
			for range cap(ended) {
				err := <-ended
				require.ErrorIs(t, err, api.ErrUnauthenticated)
				require.ErrorContains(t, err, cause)
			}
		}
	})
}
