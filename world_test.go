package wpd_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/rpc/server"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logservice"
)

func TestMain(m *testing.M) {
	testenv.Prepare()
	// The zstd coders are made on first use and hold channels, which must not
	// belong to the bubble of whichever test comes first.
	var b fragment.BatchBuilder
	_ = b.Add(nil, make([]byte, 1000))
	if _, err := b.Finish(fragment.BatchMeta{Codec: fragment.CodecZstd}).Entries(); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m)
}

// world is a model with one log, in a bubble of its own time.
type world struct {
	*model
	t      *testing.T
	client *wpd.Client
	log    *wpd.Log
}

// inWorld runs a test in a world, once with each backend, and checks in the
// end that every writer kept its side of the contract.
func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	t.Helper()
	for _, backend := range backends {
		t.Run(backend, func(t *testing.T) { inWorldOf(t, backend, test) })
	}
}

func inWorldOf(t *testing.T, backend string, test func(t *testing.T, w *world)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		m := newModel()
		m.delay = 10 * time.Millisecond
		w := &world{model: m, t: t}
		var done func()
		w.client, done = m.open(t, backend)
		var err error
		if w.log, err = w.client.Create(t.Context(), "log", wpd.LogConfig{}); err != nil {
			t.Fatal(err)
		}
		defer func() {
			w.setFault(nil)
			done()
			for _, what := range w.broken {
				t.Errorf("the service saw: %s", what)
			}
		}()
		test(t, w)
	})
}

func (w *world) writer(opts ...wpd.WriterOption) *wpd.Writer {
	w.t.Helper()
	writer, err := w.log.Writer(w.t.Context(), opts...)
	if err != nil {
		w.t.Fatal(err)
	}
	return writer
}

// contents returns the data of all entries of the log.
func (w *world) contents() []string {
	w.t.Helper()
	var all []string
	for e, err := range w.log.Read(w.t.Context(), wpd.Earliest) {
		if err != nil {
			w.t.Fatal(err)
		}
		if want := wpd.LSN(len(all) + 1); e.LSN != want {
			w.t.Fatalf("LSN %d, want %d", e.LSN, want)
		}
		all = append(all, string(e.Data))
	}
	return all
}

func (w *world) wantContents(want ...string) {
	w.t.Helper()
	if got := w.contents(); !slices.Equal(got, want) {
		w.t.Errorf("the log has %q, want %q", got, want)
	}
}

// first lets the first attempts go wrong, one fault each.
func (w *world) first(faults ...fault) {
	w.setFault(func(*attempt) fault {
		if len(faults) == 0 {
			return fine
		}
		f := faults[0]
		faults = faults[1:]
		return f
	})
}

func (w *world) wantLSN(p *wpd.Pending, want wpd.LSN) {
	w.t.Helper()
	if lsn, err := p.Wait(w.t.Context()); lsn != want || err != nil {
		w.t.Errorf("Wait: %d, %v; want %d", lsn, err, want)
	}
}

func (w *world) wantErr(p *wpd.Pending, target error) {
	w.t.Helper()
	if lsn, err := p.Wait(w.t.Context()); lsn != 0 || !errors.Is(err, target) {
		w.t.Errorf("Wait: %d, %v; want %v", lsn, err, target)
	}
}

// async appends data, and lets the writer send what it wants to send.
func (w *world) async(writer *wpd.Writer, data string) *wpd.Pending {
	p := writer.AppendAsync(w.t.Context(), wpd.Entry{Data: []byte(data)})
	synctest.Wait()
	return p
}

// backends are the ways to a service that the tests of this package take: the
// service itself, as in an embedded node, and one that was dialled. What is
// promised is the same.
var backends = []string{"embedded", "remote"}

// open returns a client of a model by a backend, and what closes all of it.
func (m *model) open(t testing.TB, backend string) (c *wpd.Client, done func()) {
	t.Helper()
	if backend == "embedded" {
		c := m.client()
		return c, func() {
			if err := c.Close(); err != nil {
				t.Errorf("Close: %v", err)
			}
		}
	}
	return m.dial(t, &testcluster.Network{})
}

// dial serves a model on a network, and returns a client that has dialled it.
func (m *model) dial(t testing.TB, network *testcluster.Network) (c *wpd.Client, done func()) {
	t.Helper()
	return m.dialServed(t, network, served{m})
}

func (m *model) dialServed(t testing.TB, network *testcluster.Network, logs logservice.Router) (c *wpd.Client, done func()) {
	t.Helper()
	s, err := server.New(server.Config{Logs: logs, ClusterID: "5f1c5e0e-9a4d-4d0a-8d5e-6d1c7a0d5c11"})
	if err != nil {
		t.Fatal(err)
	}
	l := network.Listen()
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(l) }) // until it is closed
	c, err = wpd.Dial(t.Context(), "model:1", wpd.WithDialer(network.DialContext))
	if err != nil {
		t.Fatal(err)
	}
	return c, func() {
		if err := c.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
		if err := s.Close(context.Background()); err != nil {
			t.Errorf("close the server: %v", err)
		}
		serving.Wait()
		_ = m.close()
	}
}

// served is a model as a server needs it.
type served struct{ *model }

func (s served) Limits(id fragment.LogID) (fragment.Limits, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l, err := s.logLocked(id)
	if err != nil {
		return fragment.Limits{}, err
	}
	return fragment.Limits{EntryBytesMax: int(l.info.Config.EntryBytesMax)}, nil
}

// A node that closes is no end for who dialled it: the writer goes on when it,
// or another one, is there again.
func TestServiceComesBack(t *testing.T) {
	inWorldOf(t, "remote", func(t *testing.T, w *world) {
		writer := w.writer(wpd.Linger(0))
		w.wantLSN(w.async(writer, "a"), 1)
		tried := 0
		w.setFault(func(*attempt) fault {
			if tried++; tried < 5 {
				return closing
			}
			return fine
		})
		p := w.async(writer, "b")
		w.wantLSN(p, 2)
		if tried != 5 {
			t.Errorf("%d attempts, want 5", tried)
		}
		w.wantContents("a", "b")
	})
}

func TestDialErrors(t *testing.T) {
	for _, addrs := range []string{"", " , ", "localhost", "a:b"} {
		if _, err := wpd.Dial(t.Context(), addrs); !errors.Is(err, wpd.ErrInvalid) {
			t.Errorf("Dial(%q): %v, want ErrInvalid", addrs, err)
		}
	}
	refused := errors.New("nobody there")
	_, err := wpd.Dial(t.Context(), "a:1, b:2", wpd.WithDialer(func(_ context.Context, addr string) (net.Conn, error) {
		return nil, fmt.Errorf("%w, at %s", refused, addr)
	}))
	if want := "unavailable: a:1: nobody there, at a:1; b:2: nobody there, at b:2"; !errors.Is(err, wpd.ErrUnavailable) || err.Error() != want {
		t.Errorf("Dial: %v, want %s", err, want)
	}
}
