package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/rpc"
)

const subject = "bench"

// natsConfig syncs before each acknowledgement, and lets a whole window be one batch, or many.
const natsConfig = `server_name: %s
listen: %q
jetstream {
	store_dir: %q
	sync_interval: always
	limits { batch { max_msgs: %[4]d, max_inflight_per_stream: %[4]d, max_inflight_total: %[4]d, timeout: "1m" } }
}
`

// natsWriteBuffer is as large as that of wpd's client.
const natsWriteBuffer = 128 << 10

// serveNATS runs a NATS server with the configuration file args[0].
func serveNATS(ctx context.Context, args []string, ready func()) error {
	o, err := server.ProcessConfigFile(args[0])
	if err != nil {
		return err
	}
	if !o.SyncAlways {
		return errors.New("NATS would not sync every write")
	}
	o.NoSigs = true
	s, err := server.NewServer(o)
	if err != nil {
		return err
	}
	s.ConfigureLogger()
	s.Start()
	if !s.ReadyForConnections(time.Minute) {
		return errors.New("NATS did not start within a minute")
	}
	ready()
	<-ctx.Done()
	return nil
}

// stream is a client of a JetStream stream, connected to the stream's leader.
type stream struct{ js jetstream.JetStream }

// startNATS starts n servers with one stream that all of them keep.
func (t *trial) startNATS(ctx context.Context, n int) (*stream, error) {
	addrs, err := freeAddrs(2 * n)
	if err != nil {
		return nil, err
	}
	var servers []*process
	byName := make(map[string]string)
	for i := range n {
		name := fmt.Sprint("nats", i+1)
		conf := fmt.Sprintf(natsConfig, name, addrs[i], filepath.Join(t.dir, name), window)
		if n > 1 {
			conf += fmt.Sprintf("cluster { name: bench, listen: %q, routes: [\"nats://%s\"] }\n", addrs[n+i], strings.Join(addrs[n:], `", "nats://`))
		}
		path := filepath.Join(t.dir, name+".conf")
		if err := os.WriteFile(path, []byte(conf), 0o600); err != nil {
			return nil, err
		}
		p, err := t.start(ctx, "nats", name, addrs[i], path)
		if err != nil {
			return nil, err
		}
		servers, byName[name] = append(servers, p), addrs[i]
	}
	if err := awaitReady(servers); err != nil {
		return nil, err
	}
	first, err := t.dialNATS(addrs[0])
	if err != nil {
		return nil, err
	}
	leader, err := first.create(ctx, n)
	if err != nil {
		return nil, err
	}
	for _, p := range servers {
		if _, err := p.ask(askUnpace); err != nil {
			return nil, err
		}
	}
	return t.dialNATS(byName[leader])
}

// create makes the stream, once the servers have elected their leaders. It returns the name of the stream's.
func (s *stream) create(ctx context.Context, replicas int) (leader string, _ error) {
	config := jetstream.StreamConfig{Name: subject, Storage: jetstream.FileStorage, Replicas: replicas, AllowAtomicPublish: true, AllowBatchPublish: true}
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		made, err := s.js.CreateStream(attempt, config)
		cancel()
		switch {
		case err == nil && replicas == 1:
			return s.js.Conn().ConnectedServerName(), nil
		case err == nil && made.CachedInfo().Cluster != nil && made.CachedInfo().Cluster.Leader != "":
			return made.CachedInfo().Cluster.Leader, nil
		case retry.Sleep(ctx, 100*time.Millisecond) != nil:
			return "", fmt.Errorf("create a stream: %w", errors.Join(err, ctx.Err()))
		}
	}
}

// unpacedDialer connects as wpd's client does.
type unpacedDialer struct{}

func (unpacedDialer) Dial(_, addr string) (net.Conn, error) {
	return rpc.DialTCP(context.Background(), addr)
}

func (t *trial) dialNATS(addr string) (*stream, error) {
	conn, err := nats.Connect(addr, nats.NoReconnect(), nats.WriteBufferSize(natsWriteBuffer), nats.SetCustomDialer(unpacedDialer{}))
	if err != nil {
		return nil, err
	}
	t.atEnd(func() error { conn.Close(); return nil })
	js, err := jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(2*window))
	return &stream{js}, err
}

func (s *stream) append(ctx context.Context) error {
	_, err := s.js.Publish(ctx, subject, payload)
	return err
}

func (s *stream) start(context.Context) appender {
	future, err := s.js.PublishAsync(subject, payload)
	return func(ctx context.Context) error {
		if err != nil {
			return err
		}
		select {
		case <-future.Ok():
			return nil
		case err := <-future.Err():
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
