// Package kafkatest gives the nodes of a testcluster.Cluster Kafka listeners, and connects to
// them. Conn works in a bubble. Client is for tests in real time.
package kafkatest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// The zstd coders hold channels, which must not belong to the bubble of the first test.
func init() {
	b := recordtest.Encode(int16(records.Zstd), recordtest.Values("x")...)
	sent := fragment.NewKafkaBuilder(len(b))
	copy(sent.Bytes(), b)
	d, err := records.Decode(sent, records.Options{})
	if err == nil {
		_, _, err = records.Range{Batch: d.Batch, To: 1}.Append(nil, records.Zstd, 0)
	}
	if err == nil { // a topic's default level has a coder of its own
		b = recordtest.Encode(0, recordtest.Values("x")...)
		sent = fragment.NewKafkaBuilder(len(b))
		copy(sent.Bytes(), b)
		_, err = records.Decode(sent, records.Options{Compression: &records.Compression{Codec: records.Zstd}})
	}
	if err != nil {
		panic(err)
	}
}

// Stored returns an uncompressed batch of values as a node stores it.
func Stored(values ...string) fragment.Batch {
	b := recordtest.Encode(0, recordtest.Values(values...)...)
	sent := fragment.NewKafkaBuilder(len(b))
	copy(sent.Bytes(), b)
	d, err := records.Decode(sent, records.Options{})
	if err != nil {
		panic(err)
	}
	return d.Batch
}

// Listen gives a node of a testcluster.Cluster a listener at Addr. Call it in testcluster.WithConfig.
func Listen(c *node.Config) error {
	l, err := c.Network.(*testcluster.Host).Listen(Addr(c.Name))
	c.Kafka.Listener, c.Kafka.Advertise = l, Addr(c.Name)
	return err
}

// Addr returns the Kafka address of a node, by its name.
func Addr(node string) string { return node + ":9092" }

// Cluster is a cluster whose nodes serve Kafka clients.
type Cluster struct {
	*testcluster.Cluster
	// TLS and Token are what Client and Conn use. WithSecurity sets them to the cluster's
	// authority and its root token. A test may change them.
	TLS   *tls.Config
	Token string

	t testing.TB
}

// Start returns once every node is a broker. change may be nil, and replaces testcluster.WithConfig.
func Start(t testing.TB, nodes int, change func(*node.Config), opts ...testcluster.Option) *Cluster {
	t.Helper()
	c := &Cluster{t: t, Cluster: testcluster.New(t, nodes, append(opts, testcluster.WithConfig(func(_ int, conf *node.Config) {
		if err := Listen(conf); err != nil {
			t.Error(err)
		}
		if change != nil {
			change(conf)
		}
	}))...)}
	if ca, err := os.ReadFile(c.Credential("ca.crt")); err == nil {
		c.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		c.TLS.RootCAs.AppendCertsFromPEM(ca)
		token, err := os.ReadFile(c.Credential("root.token"))
		require.NoError(t, err)
		c.Token = strings.TrimSpace(string(token))
	}
	c.AwaitBrokers()
	return c
}

// AwaitBrokers waits until each running node names as many brokers as are running.
func (c *Cluster) AwaitBrokers() {
	c.t.Helper()
	for _, i := range c.Up() {
		c.Await("all brokers", func() bool {
			conn, err := c.Connect(i)
			if err != nil {
				return false
			}
			defer conn.Close()
			resp, err := conn.Do(&kmsg.DescribeClusterRequest{})
			return err == nil && len(resp.(*kmsg.DescribeClusterResponse).Brokers) == len(c.Up())
		})
	}
}

func (c *Cluster) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	conn, err := c.Net.Host(testcluster.ClientHost).Dial(ctx, addr)
	if err != nil || c.TLS == nil {
		return conn, err
	}
	config := c.TLS.Clone()
	config.ServerName, _, _ = net.SplitHostPort(addr)
	return tls.Client(conn, config), nil
}

// Kafka returns a franz-go client, which is closed with the test.
func (c *Cluster) Kafka(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	var seeds []string
	for _, name := range c.Names(c.All()...) {
		seeds = append(seeds, Addr(name))
	}
	all := []kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.Dialer(c.dial), kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
	}
	if c.Token != "" {
		all = append(all, kgo.SASL(plain.Auth{User: "test", Pass: c.Token}.AsMechanism()))
	}
	client, err := kgo.NewClient(append(all, opts...)...)
	require.NoError(c.t, err)
	c.t.Cleanup(client.Close)
	return client
}

// CreateTopic creates a topic at the first running node. settings are keys and values.
func (c *Cluster) CreateTopic(name string, partitions int32, settings ...string) {
	c.t.Helper()
	conn := c.Conn(c.Up()[0])
	defer conn.Close()
	out := conn.CreateTopic(name, partitions, settings...)
	require.NoError(c.t, ErrorOf(out.ErrorCode, out.ErrorMessage))
}
