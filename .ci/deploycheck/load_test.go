package deploycheck

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// appender is one wpd append that gets a numbered line every 50 ms.
type appender struct {
	client      *container
	log         string
	sent, acked atomic.Int64
	stop, ended chan struct{}
	err         error // set before ended is closed
}

// load appends to a log of each durability.
type load []*appender

func startLoad(t *testing.T, client *container) (l load) {
	for _, durability := range []string{"bucket", "journal"} {
		client.wpd("log create " + durability + " --durability " + durability)
		a := &appender{client: client, log: durability, stop: make(chan struct{}), ended: make(chan struct{})}
		cmd := client.command("/wpd", "append", a.log, "-o", "json")
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		in, err := cmd.StdinPipe()
		require.NoError(t, err)
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		go a.feed(in)
		go func() {
			defer close(a.ended)
			if err := errors.Join(a.count(out), cmd.Wait()); err != nil {
				a.err = fmt.Errorf("append to %s: %w\n%s", a.log, err, &stderr)
			}
		}()
		l = append(l, a)
	}
	l.awaitProgress(t)
	return l
}

func (a *appender) feed(in io.WriteCloser) {
	defer in.Close()
	for {
		select {
		case <-a.stop:
			return
		case <-time.After(50 * time.Millisecond):
		}
		if _, err := fmt.Fprintln(in, a.sent.Add(1)); err != nil {
			return // the command has ended, and its exit code says why
		}
	}
}

func (a *appender) count(acks io.Reader) error {
	lines := bufio.NewScanner(acks)
	for lines.Scan() {
		var batch struct{ Count int64 }
		if err := json.Unmarshal(lines.Bytes(), &batch); err != nil {
			return err
		}
		a.acked.Add(batch.Count)
	}
	return lines.Err()
}

// awaitProgress waits until each log has acknowledged an entry that was sent after the call.
func (l load) awaitProgress(t *testing.T) {
	t.Helper()
	for _, a := range l {
		sent := a.sent.Load()
		await(t, "log "+a.log+" takes appends", func() error {
			select {
			case <-a.ended:
				require.FailNow(t, "the appender has ended", "%v", a.err)
			default:
			}
			if acked := a.acked.Load(); acked <= sent {
				return fmt.Errorf("%d of %d entries are acknowledged", acked, a.sent.Load())
			}
			return nil
		})
	}
}

// finish requires that no append failed, and that each log has every entry once and in order.
func (l load) finish(t *testing.T) {
	t.Helper()
	l.awaitProgress(t)
	for _, a := range l {
		close(a.stop)
		<-a.ended
		require.NoError(t, a.err)
		require.Equal(t, a.sent.Load(), a.acked.Load())
		var want strings.Builder
		for i := range a.acked.Load() {
			fmt.Fprintln(&want, i+1)
		}
		require.Equal(t, want.String(), a.client.wpd("read --linearizable "+a.log))
		t.Logf("read back all %d acknowledged entries of log %s", a.acked.Load(), a.log)
	}
}

// member is a line of wpd cluster nodes.
type member struct {
	Node, Identity, Role, Zone string
	Gossip                     string `json:"gossip_addr"`
	Lease                      bool   `json:"lease_held"`
}

func members(c *container) map[string]member {
	all := map[string]member{}
	for line := range strings.Lines(c.wpd("cluster nodes -o json")) {
		var m member
		require.NoError(c.net.t, json.Unmarshal([]byte(line), &m))
		all[m.Node] = m
	}
	return all
}
