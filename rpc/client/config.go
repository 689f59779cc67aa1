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
	"github.com/wpd-io/wpd/rpc/internal/frames"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// connectBackoffMin and connectBackoffMax bound the pause before a
	// connection is tried again: a node that comes back is noticed soon, one
	// that is gone for long costs little. The longest, with a fifth more of jitter,
	// is shorter than the 775 ms that callTries last at least: or a call could give
	// up on a node that is there, without having dialled it.
	connectBackoffMin = 50 * time.Millisecond
	connectBackoffMax = 500 * time.Millisecond
	// connectTimeout bounds one try: a peer that takes the connection and says
	// nothing is none.
	connectTimeout = 5 * time.Second
	// streamWindowBytes is what a node may send of a read before it is taken: what a reader
	// that does not read holds in its own process, beside two chunks. With less, client and
	// node wait for each other whenever one is not scheduled. gRPC would let it grow to 16 MiB.
	streamWindowBytes = 4 << 20
	// relayWindowBytes replaces it in a node, which holds that much for each reader that it relays.
	relayWindowBytes = 1 << 20
	// connWindowBytes is that of a connection, for streams that are read; those
	// that are not do not hold it back.
	connWindowBytes = 16 << 20
	// writeBufferBytes is what is sent at once where there is much to send. Only
	// connections that are sending have such a buffer.
	writeBufferBytes = 128 << 10
	// readBufferBytes is what is received at once. Without TLS, an idle connection has no buffer.
	readBufferBytes = 128 << 10
)

// Config says whom to dial. Only Addrs is required.
type Config struct {
	// Addrs are the addresses of some of the nodes, host:port each. The first
	// that answers is used, in this order.
	Addrs []string
	// Cluster is the UUID of the cluster that is meant; empty: that of the node
	// that answers first.
	Cluster string
	// Zone is where the client is; may be empty. Reads then go to a node of that zone while one
	// is ready, whether Addrs names it or not. An Admin keeps to Addrs.
	Zone string
	// Forwarded makes it the client of a node that passes calls of its own
	// clients on to another node. That one does not pass them on again. The
	// client keeps to Addrs, does nothing twice, and leaves it to its caller to
	// follow an *api.ElsewhereError.
	Forwarded bool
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
	// Logger hears of broken connections, and at level debug of every batch;
	// nil: silent.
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

var framePool = &frames.Pool{BufferPool: mem.DefaultBufferPool()}

// connect makes a connection to a node, which connects when it is used.
func (c *Config) connect(addr string, dial rpc.Dialer) (*grpc.ClientConn, error) {
	window := int32(streamWindowBytes)
	if c.Forwarded {
		window = relayWindowBytes
	}
	return rpc.Connect(addr, dial, rpc.Tries{PauseMin: connectBackoffMin, PauseMax: connectBackoffMax, Timeout: connectTimeout},
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(rpc.MessageBytesMax)),
		grpc.WithStaticStreamWindowSize(window),
		grpc.WithStaticConnWindowSize(connWindowBytes),
		grpc.WithWriteBufferSize(writeBufferBytes),
		grpc.WithReadBufferSize(readBufferBytes),
		experimental.WithBufferPool(framePool),
	)
}
