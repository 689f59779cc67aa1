package kafkatest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrResponse is a response that is out of order or malformed.
var ErrResponse = errors.New("wrong response")

// Conn sends single requests to one node, in the version that each has. It repeats nothing.
type Conn struct {
	net.Conn
	t          testing.TB
	unanswered []kmsg.Request
	answered   int32
}

// Connect connects to node i, and logs in with Token if there is one.
func (c *Cluster) Connect(i int) (*Conn, error) { return c.ConnectAt(Addr(c.Node(i).Name)) }

// ConnectAt is Connect for the address of any listener.
func (c *Cluster) ConnectAt(addr string) (*Conn, error) {
	socket, err := c.dial(c.t.Context(), "tcp", addr)
	if err != nil {
		return nil, err
	}
	conn := &Conn{Conn: socket, t: c.t}
	c.t.Cleanup(func() { _ = socket.Close() }) // the test may have closed it
	if c.Token == "" {
		return conn, nil
	}
	return conn, conn.Login("PLAIN", "\x00test\x00"+c.Token)
}

// Conn is Connect that fails the test.
func (c *Cluster) Conn(i int) *Conn {
	c.t.Helper()
	conn, err := c.Connect(i)
	require.NoError(c.t, err)
	return conn
}

// ErrorOf returns the kerr error of a code, with the message; nil for 0.
func ErrorOf(code int16, message *string) error {
	if code == 0 || message == nil {
		return kerr.ErrorForCode(code)
	}
	return fmt.Errorf("%s: %w", *message, kerr.ErrorForCode(code))
}

// Login does a SASL exchange of one message.
func (c *Conn) Login(mechanism, message string) error {
	resp, err := c.Do(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism})
	if err == nil {
		err = ErrorOf(resp.(*kmsg.SASLHandshakeResponse).ErrorCode, nil)
	}
	if err == nil {
		resp, err = c.Do(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte(message)})
	}
	if err != nil {
		return err
	}
	out := resp.(*kmsg.SASLAuthenticateResponse)
	return ErrorOf(out.ErrorCode, out.ErrorMessage)
}

// Frame encodes a request.
func Frame(req kmsg.Request, correlation int32) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, correlation)
}

// Send sends a request whose response Receive will return.
func (c *Conn) Send(req kmsg.Request) error {
	_, err := c.Write(Frame(req, c.answered+int32(len(c.unanswered))))
	c.unanswered = append(c.unanswered, req)
	return err
}

// Receive returns the response to the oldest unanswered request, and fails if another comes.
func (c *Conn) Receive() (kmsg.Response, error) {
	resp := c.unanswered[0].ResponseKind()
	var size [4]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return nil, err
	}
	b := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(c, b); err != nil {
		return nil, err
	}
	if got := int32(binary.BigEndian.Uint32(b)); got != c.answered {
		return nil, fmt.Errorf("%w: it is for request %d, want %d", ErrResponse, got, c.answered)
	}
	c.unanswered, c.answered, b = c.unanswered[1:], c.answered+1, b[4:]
	if resp.IsFlexible() && resp.Key() != kmsg.ApiVersions.Int16() {
		b = b[1:]
	}
	if err := resp.ReadFrom(b); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrResponse, err)
	}
	return resp, nil
}

// Do is Send and Receive.
func (c *Conn) Do(req kmsg.Request) (kmsg.Response, error) {
	if err := c.Send(req); err != nil {
		return nil, err
	}
	return c.Receive()
}

// Ask is Do that fails the test. A nil request only receives.
func Ask[R kmsg.Response](c *Conn, req kmsg.Request) R {
	c.t.Helper()
	if req != nil {
		require.NoError(c.t, c.Send(req))
	}
	resp, err := c.Receive()
	require.NoError(c.t, err)
	return resp.(R)
}

// CreateTopic asks for one topic. settings are keys and values.
func (c *Conn) CreateTopic(name string, partitions int32, settings ...string) kmsg.CreateTopicsResponseTopic {
	c.t.Helper()
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 3}
	for ; len(settings) > 0; settings = settings[2:] {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: settings[0], Value: &settings[1]})
	}
	return Ask[*kmsg.CreateTopicsResponse](c, &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{t}}).Topics[0]
}

// ProduceRequest has one batch for each partition from the given one on.
func ProduceRequest(topic string, partition int32, batches ...[]byte) *kmsg.ProduceRequest {
	t := kmsg.ProduceRequestTopic{Topic: topic}
	for i, b := range batches {
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: partition + int32(i), Records: b})
	}
	return &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{t}}
}

// Produce sends one batch, and returns its offset.
func (c *Conn) Produce(topic string, partition int32, batch []byte) (int64, error) {
	c.t.Helper()
	out := Ask[*kmsg.ProduceResponse](c, ProduceRequest(topic, partition, batch)).Topics[0].Partitions[0]
	return out.BaseOffset, ErrorOf(out.ErrorCode, out.ErrorMessage)
}

// FetchRequest has one offset for each partition from the given one on. It does not wait.
func FetchRequest(topic string, partition int32, offsets ...int64) *kmsg.FetchRequest {
	t := kmsg.FetchRequestTopic{Topic: topic}
	for i, offset := range offsets {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition+int32(i), offset, 1<<20
		t.Partitions = append(t.Partitions, p)
	}
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.MaxBytes, req.Topics = 12, 1, 50<<20, []kmsg.FetchRequestTopic{t}
	return req
}

// Fetch reads one partition.
func (c *Conn) Fetch(topic string, partition int32, offset int64) kmsg.FetchResponseTopicPartition {
	c.t.Helper()
	return Ask[*kmsg.FetchResponse](c, FetchRequest(topic, partition, offset)).Topics[0].Partitions[0]
}

// Offset asks for the offset of a timestamp; -1 is the end, -2 the start, and -3 the largest.
func (c *Conn) Offset(topic string, partition int32, timestamp int64) kmsg.ListOffsetsResponseTopicPartition {
	c.t.Helper()
	t := kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, Timestamp: timestamp}}}
	return Ask[*kmsg.ListOffsetsResponse](c, &kmsg.ListOffsetsRequest{Version: 11, Topics: []kmsg.ListOffsetsRequestTopic{t}}).Topics[0].Partitions[0]
}
