package client

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"

	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// connectBackoffMin and connectBackoffMax bound the pause before a reconnect, so that a returning node is noticed
	// soon and an absent one costs little. The longest pause, plus a fifth of jitter, must be shorter than the 775 ms
	// that callTries last at least. Otherwise a call could give up on a running node without having dialled it.
	connectBackoffMin = 50 * time.Millisecond
	connectBackoffMax = 500 * time.Millisecond
	// connectTimeout bounds one attempt, for example at a peer that accepts the connection and then stays silent.
	connectTimeout = 5 * time.Second
	// streamWindowBytes is how much of a read a node may send before the reader consumes it. A stalled reader holds
	// that much in its own process, plus two chunks. With less, client and node wait for each other whenever one is
	// descheduled. gRPC would grow it to 16 MiB.
	streamWindowBytes = 4 << 20
	// relayWindowBytes replaces it in a node, which holds that much for each reader that it relays.
	relayWindowBytes = 1 << 20
	// connWindowBytes is the window of a connection. Unread streams do not block it.
	connWindowBytes = 16 << 20
	// writeBufferBytes is the largest single write. Only connections that are sending have such a buffer.
	writeBufferBytes = 128 << 10
	// readBufferBytes is what is received at once. Without TLS, an idle connection has no buffer.
	readBufferBytes = 128 << 10
)

// Config says which nodes to dial, and how. Only Addrs is required.
type Config struct {
	// Addrs are the addresses of some of the nodes, host:port each. The first
	// that answers is used, in this order.
	Addrs []string
	// Cluster is the UUID of the expected cluster. If it is empty, the first node that answers determines it.
	Cluster string
	// Zone is where the client is; may be empty. Reads then go to a node of that zone while one
	// is ready, whether Addrs names it or not. An Admin keeps to Addrs.
	Zone string
	// Forwarded is for a node that forwards its clients' calls to another node, which does not forward them again. Such
	// a client uses only Addrs, never retries, and leaves it to its caller to follow an *api.ElsewhereError.
	Forwarded bool
	// Callee is for a node too. It returns the identity of the node that a call to addr is meant for, or "". Any other
	// node refuses the call with ErrUnavailable, and the next call dials again. nil: calls name no node.
	Callee func(addr string) (identity string)
	// CallerLimitsBytes says that the caller bounds its unanswered batches itself, as a wpd.Client does. Append then
	// waits at 1 GiB instead of 64 MiB.
	CallerLimitsBytes bool
	// Dialer makes a connection to one of the nodes; nil: TCP.
	Dialer func(ctx context.Context, addr string) (net.Conn, error)
	// TLS returns the configuration for one connection; nil: there is no TLS. If
	// the handshake fails with every node for a lasting reason, such as an unknown
	// authority, calls return ErrNotAllowed.
	TLS func() *tls.Config
	// Token is sent with every call. Without TLS it is sent only to the loopback.
	Token string
	// TokenFile holds the token, in place of Token. It is read again when it changes,
	// and calls that the previous token has ended go on with the new one.
	TokenFile string
	// TokenFunc returns the token for each call, in place of Token.
	TokenFunc func() string
	// Logger gets messages about broken connections, and at level debug about every batch; nil: silent.
	Logger *slog.Logger
}

// Check returns the error that Dial would return for the configuration itself.
func (c Config) Check() error { return c.validate() }

func (c *Config) validate() error {
	if len(c.Addrs) == 0 {
		return fmt.Errorf("%w: no address to dial; want host:port", api.ErrInvalid)
	}
	for _, addr := range c.Addrs {
		if !isAddr(addr) {
			return fmt.Errorf("%w: address %q: want host:port, for example 127.0.0.1:7070", api.ErrInvalid, addr)
		}
	}
	if len(c.Zone) > zoneBytesMax || strings.ContainsFunc(c.Zone, func(r rune) bool { return r < ' ' || r > '~' }) {
		return fmt.Errorf("%w: zone %.80q: want at most %d printable ASCII characters, for example eu-west-1a", api.ErrInvalid, c.Zone, zoneBytesMax)
	}
	if c.Dialer == nil {
		c.Dialer = rpc.DialTCP
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c.checkToken()
}

// addrBytesMax is more than the address of a host has.
const addrBytesMax = 300

func isAddr(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	return err == nil && len(addr) <= addrBytesMax
}

var framePool = &rpc.DataFramePool{BufferPool: mem.DefaultBufferPool()}

// connect makes a connection to a node, which connects when it is used.
func connect(c *Config, addr string, dial rpc.Dialer, opts ...grpc.DialOption) (*grpc.ClientConn, error) {
	window := int32(streamWindowBytes)
	if c.Forwarded {
		window = relayWindowBytes
	}
	opts = append(opts,
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(rpc.MessageBytesMax)),
		grpc.WithStaticStreamWindowSize(window),
		grpc.WithStaticConnWindowSize(connWindowBytes),
		grpc.WithWriteBufferSize(writeBufferBytes),
		grpc.WithReadBufferSize(readBufferBytes),
		experimental.WithBufferPool(framePool),
	)
	return rpc.Connect(addr, dial, rpc.Tries{PauseMin: connectBackoffMin, PauseMax: connectBackoffMax, Timeout: connectTimeout}, opts...)
}
