package peer

import (
	"context"
	"log/slog"
	"net"
	"time"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/rpc"
)

const (
	// CallTimeout bounds a call whose ctx has no deadline. It outlasts a slow disk under Raft, but not an election.
	CallTimeout = 10 * time.Second

	// connectBackoffMin and connectBackoffMax bound the pause before a reconnect. It must use up little of a
	// three-second lease.
	connectBackoffMin = 50 * time.Millisecond
	connectBackoffMax = 500 * time.Millisecond
	// connectTimeout bounds one try.
	connectTimeout = 2 * time.Second

	// callsMax bounds the concurrent calls of one connection that are not urgent. The rest of rpc.StreamsMax is
	// reserved for urgent ones, such as renewals.
	callsMax = 192
	// feedsMax bounds the feeds of one connection.
	feedsMax = 192
	// nodesMax bounds the nodes to which connections are kept. At that many, most have left the cluster long ago.
	nodesMax = 256

	// feedWindowBytes is the flow-control window of one feed, and connWindowBytes that of a connection.
	feedWindowBytes = 2 << 20
	connWindowBytes = 16 << 20
	// writeBufferBytes is the largest single write. With gRPC's 32 KiB, a journal's records take four times the system
	// calls. Only connections that are sending have such a buffer.
	writeBufferBytes = 128 << 10
	// messageHeadBytes is an upper bound of the encoding overhead of a feed's message.
	messageHeadBytes = 64
)

// Config configures a Client. The zero value is valid.
type Config struct {
	// Dialer makes a connection; nil: TCP.
	Dialer func(ctx context.Context, addr string) (net.Conn, error)
	// Zone is this node's, for the metrics of the others; may be empty.
	Zone string
	// Logger gets messages about abandoned connections; nil: silent.
	Logger *slog.Logger
}

func (c *Config) fill() {
	if c.Dialer == nil {
		c.Dialer = rpc.DialTCP
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
}

// dial makes a connection and sends the preamble of a node.
func (c *Config) dial(ctx context.Context, addr string) (net.Conn, error) {
	return rpc.DialPeer(ctx, c.Dialer, addr)
}

// connect makes a gRPC connection, which connects when it is used.
func (c *Config) connect(addr string, guard rpc.CalleeGuard) (*grpc.ClientConn, error) {
	opts := append(guard.DialOptions(),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(rpc.FeedBytesMax+messageHeadBytes),
			grpc.MaxCallSendMsgSize(rpc.MessageBytesMax),
		),
		grpc.WithStaticStreamWindowSize(feedWindowBytes),
		grpc.WithStaticConnWindowSize(connWindowBytes),
		grpc.WithWriteBufferSize(writeBufferBytes),
	)
	return rpc.Connect(addr, c.dial, rpc.Tries{PauseMin: connectBackoffMin, PauseMax: connectBackoffMax, Timeout: connectTimeout}, opts...)
}
