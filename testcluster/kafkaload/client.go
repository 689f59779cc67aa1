package kafkaload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
)

var (
	errNoAnswer = errors.New("no answer")
	errNotSent  = fmt.Errorf("%w: the request was not sent", errNoAnswer)
)

// client is the connections of one goroutine.
type client struct {
	*Running
	topic   string
	ctx     context.Context
	rnd     *rand.Rand
	conns   map[string]*kafkatest.Conn // by address
	leaders map[int32]string           // kept until they refuse, so they may be stale
}

func is(err error, codes ...*kerr.Error) bool {
	return slices.ContainsFunc(codes, func(code *kerr.Error) bool { return errors.Is(err, code) })
}

// excused reports whether err is nil, a failed connection, or one of the codes.
func excused(err error, codes ...*kerr.Error) bool {
	return err == nil || errors.Is(err, errNoAnswer) || is(err, codes...)
}

// sleep waits for a random time, and reports whether ctx is still live.
func (c *client) sleep(ctx context.Context, average time.Duration) bool {
	return retry.Sleep(ctx, time.Duration(c.rnd.Int64N(int64(2*average)))) == nil
}

// rest is sleep between two steps of a consumer. It is short once the consumers only have to catch up.
func (c *client) rest(average time.Duration) bool {
	return c.sleep(c.producing, average) || c.sleep(c.ctx, c.Backoff/2)
}

func (c *client) anyBroker() string { return c.Brokers[c.rnd.IntN(len(c.Brokers))] }

func (c *client) close() {
	for addr := range c.conns {
		c.drop(addr)
	}
}

func (c *client) drop(addr string) {
	_ = c.conns[addr].Close() // it may be broken
	delete(c.conns, addr)
}

// pipeline sends requests without waiting in between, and returns the responses that came in time.
// With an error, the others are missing.
func (c *client) pipeline(addr string, within time.Duration, requests ...kmsg.Request) (responses []kmsg.Response, err error) {
	ctx, cancel := context.WithTimeout(c.ctx, within)
	defer cancel()
	conn, loggedIn := c.conns[addr]
	if conn == nil {
		socket, err := c.Dial(ctx, addr)
		if err != nil {
			return nil, fmt.Errorf("%w: %v", errNotSent, err)
		}
		conn = &kafkatest.Conn{Conn: socket}
		c.conns[addr] = conn
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })
	defer func() {
		if !stop() || err != nil {
			c.drop(addr)
		}
	}()
	if !loggedIn && c.Token != "" {
		if err := conn.Login("PLAIN", "\x00load\x00"+c.Token); is(err, kerr.SaslAuthenticationFailed) {
			return nil, err
		} else if err != nil {
			return nil, fmt.Errorf("%w: %v", errNotSent, err)
		}
	}
	for _, req := range requests {
		if err := conn.Send(req); err != nil {
			return nil, fmt.Errorf("%w: %v", errNoAnswer, err)
		}
	}
	for range requests {
		resp, err := conn.Receive()
		if errors.Is(err, kafkatest.ErrResponse) {
			return responses, err
		} else if err != nil {
			return responses, fmt.Errorf("%w: %v", errNoAnswer, err)
		}
		responses = append(responses, resp)
	}
	return responses, nil
}

func ask[R kmsg.Response](c *client, addr string, req kmsg.Request) (R, error) {
	return askWithin[R](c, addr, c.Timeout, req)
}

func askWithin[R kmsg.Response](c *client, addr string, within time.Duration, req kmsg.Request) (resp R, _ error) {
	responses, err := c.pipeline(addr, within, req)
	if err != nil {
		return resp, err
	}
	return responses[0].(R), nil
}

func address(host string, port int32) string { return net.JoinHostPort(host, fmt.Sprint(port)) }

// leader returns where to send a partition's next request. Now and then that is any node, as for
// a client with old metadata.
func (c *client) leader(partition int32) (string, error) {
	if c.rnd.IntN(6) == 0 {
		return c.anyBroker(), nil
	}
	if addr := c.leaders[partition]; addr != "" {
		return addr, nil
	}
	resp, err := ask[*kmsg.MetadataResponse](c, c.anyBroker(), &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &c.topic}}})
	if err != nil {
		return "", err
	}
	t := resp.Topics[0]
	if err := kerr.ErrorForCode(t.ErrorCode); !excused(err, kerr.LeaderNotAvailable) {
		return "", fmt.Errorf("metadata: %w", err)
	}
	for _, b := range resp.Brokers {
		if t.ErrorCode == 0 && b.NodeID == t.Partitions[partition].Leader {
			c.leaders[partition] = address(b.Host, b.Port)
			return c.leaders[partition], nil
		}
	}
	return "", fmt.Errorf("%w: the partition has no leader", errNotSent)
}

// coordinatorOf returns the address of a group's coordinator, or with kind 1 of a transactional id's.
func (c *client) coordinatorOf(key string, kind int8) (string, error) {
	resp, err := ask[*kmsg.FindCoordinatorResponse](c, c.anyBroker(), &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: key, CoordinatorType: kind})
	if err != nil {
		return "", err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return "", fmt.Errorf("find the coordinator: %w", err)
	}
	return address(resp.Host, resp.Port), nil
}

// failedAt forgets a partition's leader if that is the node that has failed.
func (c *client) failedAt(partition int32, addr string) {
	if c.leaders[partition] == addr {
		delete(c.leaders, partition)
	}
}
