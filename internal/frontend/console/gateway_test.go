package console

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logcall"
)

// slowNode answers a read after 12 s. The call then has 3 s left, as if its token expired.
type slowNode struct{ Node }

func (slowNode) Ready(context.Context) error { return nil }

func (slowNode) Invoke(ctx context.Context, c logcall.LocalRPC) *logv1.Error {
	if err := c.Receive(&logv1.ReadEntriesRequest{}); err != nil {
		return rpc.ToError(err)
	}
	time.Sleep(12 * time.Second)
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	return rpc.ToError(c.Send(ctx, &logv1.GetTailResponse{}))
}

// pipeWriter is a response without a buffer.
type pipeWriter struct {
	http.ResponseWriter
	net.Conn
}

func (w pipeWriter) Write(b []byte) (int, error) { return w.Conn.Write(b) }
func (pipeWriter) Flush()                        {}

func serveSlowRead() (page net.Conn, done chan struct{}) {
	page, node := net.Pipe()
	done = make(chan struct{})
	go func() {
		defer close(done)
		defer node.Close()
		r := httptest.NewRequest("POST", apiPrefix+"wpd.log.v1.EntryService/ReadEntries", strings.NewReader("{}"))
		r.Header.Set("Content-Type", "application/json")
		New(Config{Node: slowNode{}}).ServeHTTP(pipeWriter{httptest.NewRecorder(), node}, r)
	}()
	return page, done
}

func TestHeartbeats(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		page, _ := serveSlowRead()
		all, err := io.ReadAll(page)
		require.NoError(t, err)
		require.Regexp(t, `^\{\}\n\{\}\n\{"result":.*\}\n\{"end":true\}\n$`, string(all))
	})
}

func TestPageThatDoesNotRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		begin := time.Now()
		page, done := serveSlowRead()
		_, err := io.ReadFull(page, make([]byte, len("{}\n{}\n")))
		require.NoError(t, err)
		<-done
		require.Less(t, time.Since(begin), 20*time.Second, "the end of the call ends a blocked write")
	})
}
