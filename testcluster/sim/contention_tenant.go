package sim

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
)

// tenant is an application with a host, a token and a Go client of its own.
type tenant struct {
	*wpd.Client
	c      *contention
	name   string
	host   *testcluster.Host
	secret string
	tls    *tls.Config      // for the entry
	conn   *grpc.ClientConn // to the entry, for the calls that a program in another language would make
}

// newTenant makes a tenant that may append so many bytes a second; 0: any number.
func (c *contention) newTenant(host string, appendRate uint64) *tenant {
	ctx := c.Context()
	config := wpd.TokenConfig{Allow: []string{"create,append,read,trim:*"}, AppendBytesPerSec: appendRate}
	_, secret, err := c.Node(c.entry).Client().CreateToken(ctx, host, config)
	c.must("create a token", err)
	ca, err := os.ReadFile(c.Credential("ca.crt"))
	c.must("read the authority's certificate", err)
	t := &tenant{c: c, name: host, host: c.Net.Host(host), secret: secret}
	t.tls = &tls.Config{ServerName: name(c.entry), RootCAs: x509.NewCertPool()}
	t.tls.RootCAs.AppendCertsFromPEM(ca)

	addrs := []string{c.Node(c.entry).Addr()}
	for _, i := range c.All() {
		if i != c.entry {
			addrs = append(addrs, c.Node(i).Addr())
		}
	}
	t.Client, err = wpd.Dial(ctx, strings.Join(addrs, ","), wpd.WithTLSCA(c.Credential("ca.crt")), wpd.WithToken(secret), wpd.WithDialer(t.host.Dial))
	c.must("dial the cluster", err)
	t.conn, err = grpc.NewClient("passthrough:///"+addrs[0], grpc.WithContextDialer(t.host.Dial), grpc.WithTransportCredentials(credentials.NewTLS(t.tls)))
	c.must("make a gRPC client", err)
	c.Cleanup(func() { _ = errors.Join(t.Close(), t.conn.Close()) }) // the run has been judged
	return t
}

// must ends the run if a step of its preparation has failed.
func (c *contention) must(step string, err error) {
	if err != nil {
		c.Fatalf("%s: %v", step, err)
	}
}

// createLog creates a log that node i writes while it is well.
func (t *tenant) createLog(log string, i int, durability wpd.Durability) *wpd.Log {
	ctx := t.c.Context()
	created, err := t.Create(ctx, log, wpd.LogConfig{Zone: name(i), Durability: durability})
	t.c.must("create log "+log, err)
	_, err = t.c.Node(i).Node().MoveLog(ctx, log, name(i))
	t.c.must("move log "+log, err)
	return created
}

func (t *tenant) openWriter(log *wpd.Log, opts ...wpd.WriterOption) *wpd.Writer {
	out, err := log.Writer(t.c.Context(), opts...)
	t.c.must("open a Writer of log "+log.Name(), err)
	return out
}

// authorize adds the token to the context of a call on t.conn.
func (t *tenant) authorize(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+t.secret)
}

// kafka logs in at the entry on a new connection, and makes a call. It hangs up after that, or when ctx ends.
func (t *tenant) kafka(ctx context.Context, call func(*kafkatest.Conn) error) error {
	socket, err := t.host.Dial(ctx, kafkatest.Addr(name(t.c.entry)))
	if err != nil {
		return err
	}
	defer hangUp(socket)
	defer context.AfterFunc(ctx, func() { hangUp(socket) })()
	conn := &kafkatest.Conn{Conn: tls.Client(socket, t.tls)}
	if err := conn.Login("PLAIN", "\x00tenant\x00"+t.secret); err != nil {
		return err
	}
	return call(conn)
}

func hangUp(socket net.Conn) {
	_ = socket.Close() // it may be closed already
}
