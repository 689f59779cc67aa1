package compat_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// server is the running nodes of a cluster. The addresses are those of the first node.
type server struct {
	grpc, http, kafka string
	// stop shuts a single node down, and kills a stateless node or the nodes of a cluster. It also runs when the test ends.
	stop func()
}

// serve starts the current server on each data directory.
func serve(t *testing.T, data compat.Data, flags ...string) server {
	t.Helper()
	return serveAt(t, "127.0.0.1", data, flags...)
}

func serveAt(t *testing.T, host string, data compat.Data, flags ...string) server {
	t.Helper()
	anyPort := host + ":0"
	flags = append(writerArgs(anyPort, data), flags...)
	if data.Stateless {
		return startSingle(t, current(t), true, append(flags, "--stateless"))
	}
	if len(data.Peers) == 0 {
		return startSingle(t, current(t), false, append(flags, "--data-dir", data.DataDir, "--journal-copies=1"))
	}
	return startMembers(t, anyPort, freeAddress(t, anyPort), dataDirs(data), flags)()
}

// writerArgs returns the arguments of a node that writes.
func writerArgs(anyPort string, data compat.Data) []string {
	// Groups must not expire, however old the data is and however slow the machine.
	return append(serveArgs(anyPort, data), "--kafka-listen", anyPort, "--kafka-group-retention", century.String(), "--kafka-group-session-timeout=30m")
}

// freeAddress returns an address that nothing listens on.
func freeAddress(t *testing.T, anyPort string) string {
	t.Helper()
	l, err := net.Listen("tcp", anyPort)
	require.NoError(t, err)
	require.NoError(t, l.Close())
	return l.Addr().String()
}

// startMembers starts the nodes of a cluster, of which the first also gets firstFlags. The result waits until all are ready.
func startMembers(t *testing.T, anyPort, join string, dirs, flags []string, firstFlags ...string) (await func() server) {
	t.Helper()
	gossip := join
	var readies []<-chan server
	var stops []func()
	for i, dir := range dirs {
		ready, stop := startNode(t, current(t), true, slices.Concat(flags, []string{"--data-dir", dir, fmt.Sprintf("--node-id=n%d", i+1), fmt.Sprintf("--zone=%c", 'a'+i),
			"--raft-listen", anyPort, "--gossip-listen", gossip, "--join", join, "--moves-per-second=0", "--lease-ttl=10s"}, firstFlags))
		readies, stops, gossip = append(readies, ready), append(stops, stop), anyPort
		firstFlags = nil
	}
	return func() server { return awaitMembers(t, readies, stops) }
}

func awaitMembers(t *testing.T, readies []<-chan server, stops []func()) server {
	t.Helper()
	// A node may wait for another that has ended, so no order of waiting would do.
	all := make([]server, len(readies))
	heard := make(chan int, len(readies))
	for i, ready := range readies {
		go func() {
			all[i] = <-ready
			heard <- i
		}()
	}
	for range readies {
		require.NotEmpty(t, all[<-heard].grpc, "wpd serve ended before it was ready")
	}
	s := all[0]
	s.stop = func() {
		var all sync.WaitGroup
		for _, stop := range stops {
			all.Go(stop)
		}
		all.Wait()
	}
	return s
}

// serveReadOnly starts a read-only instance on a stateless node's bucket.
func serveReadOnly(t *testing.T, data compat.Data) server {
	t.Helper()
	return startSingle(t, current(t), false, append(serveArgs("127.0.0.1:0", data), "--read-only"))
}

// serveArgs returns the arguments that all kinds of nodes share.
func serveArgs(anyPort string, data compat.Data) []string {
	// Background work is off because it would make the results depend on timing.
	return slices.Concat([]string{"serve", "--bucket", data.Bucket, "--min-free=1", "--scrub-rate=0", "--gc-interval=0",
		"--listen", anyPort, "--http-listen", anyPort, "--http-api", "--log-format=json", "--end-with-stdin"}, keyFlags(data), journalFlags(data))
}

func startSingle(t *testing.T, binary string, kill bool, args []string) server {
	t.Helper()
	ready, stop := startNode(t, binary, kill, args)
	s := <-ready
	require.NotEmpty(t, s.grpc, "wpd serve ended before it was ready")
	s.stop = stop
	return s
}

func keyFlags(data compat.Data) []string {
	if data.KeyStore == "" {
		return nil
	}
	return []string{"--key-store", data.KeyStore, "--master-key-file", data.MasterKey}
}

func journalFlags(data compat.Data) []string {
	if data.JournalBuckets == nil {
		return nil
	}
	return []string{"--journal-buckets", strings.Join(data.JournalBuckets, ",")}
}

func dataDirs(data compat.Data) []string { return append([]string{data.DataDir}, data.Peers...) }

// startNode starts a process. The channel gets its addresses, or is closed if it ends before it is ready.
func startNode(t *testing.T, binary string, kill bool, args []string) (_ <-chan server, stop func()) {
	t.Helper()
	var env []string
	if testenv.SparesProcessors() { // a second one mostly spins
		env = []string{"GOMAXPROCS=1"}
	}
	cmd := command(binary, env, args...)
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	stderr, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())

	ready := make(chan server, 1)
	var log strings.Builder
	var reader sync.WaitGroup
	reader.Go(func() {
		defer close(ready)
		for lines := bufio.NewScanner(stderr); lines.Scan(); {
			fmt.Fprintln(&log, lines.Text())
			var line struct{ Msg, GRPC, HTTP, Kafka string }
			if json.Unmarshal(lines.Bytes(), &line) == nil && line.Msg == "ready" {
				ready <- server{grpc: line.GRPC, http: line.HTTP, kafka: line.Kafka}
			}
		}
	})
	stop = sync.OnceFunc(func() {
		if kill {
			assert.NoError(t, cmd.Process.Kill())
		} else {
			assert.NoError(t, stdin.Close())
		}
		reader.Wait()
		if err := cmd.Wait(); !kill {
			assert.NoError(t, err, "wpd serve")
		}
	})
	t.Cleanup(func() {
		if stop(); t.Failed() {
			t.Logf("wpd %s\n%s", strings.Join(args, " "), &log)
		}
	})
	return ready, stop
}

// wpd runs a command of the current binary against the server.
func (s server) wpd(t *testing.T, args ...string) string {
	t.Helper()
	return run(t, current(t), []string{"WPD_ADDR=" + s.grpc}, args...)
}

func (s server) dial(t *testing.T, options ...wpd.Option) *wpd.Client {
	t.Helper()
	client, err := wpd.Dial(t.Context(), s.grpc, options...)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, client.Close()) })
	return client
}

// request sends "METHOD PATH [BODY]" with headers such as "Key: value", and requires the status.
func (s server) request(t *testing.T, status int, route string, headers ...string) (http.Header, string) {
	t.Helper()
	parts := append(strings.Fields(route), "")
	req, err := http.NewRequestWithContext(t.Context(), parts[0], "http://"+s.http+parts[1], strings.NewReader(parts[2]))
	require.NoError(t, err)
	for _, h := range headers {
		key, value, _ := strings.Cut(h, ": ")
		req.Header.Set(key, value)
	}
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, status, resp.StatusCode, "%s: %s", route, body)
	return resp.Header, string(body)
}

// recoverFlags are the flags with which a recovery or a restore goes on in dir, with the
// journals of all nodes.
func recoverFlags(data compat.Data, dir string) []string {
	flags := []string{"--bucket", data.Bucket, "--data-dir", dir, "--yes"}
	for _, other := range dataDirs(data) {
		if len(data.Peers) > 0 && other != dir {
			flags = append(flags, "--journal-dir", filepath.Join(other, "journal"))
		}
	}
	return flags
}

// recovered makes the first node the only one.
func recovered(t *testing.T, data compat.Data) compat.Data {
	t.Helper()
	run(t, current(t), nil, append([]string{"cluster", "recover"}, recoverFlags(data, data.DataDir)...)...)
	data.Peers = nil
	return data
}
