package postgres

import (
	"bytes"
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// fakeSender is the server's end of a connection that streams.
type fakeSender struct {
	conn      net.Conn
	confirmed atomic.Uint64
}

func newFakeSender(t *testing.T, at Position) (*fakeSender, *walReader) {
	ours, theirs := net.Pipe()
	config, err := pgconn.ParseConfig("host=/nowhere user=wpd")
	require.NoError(t, err)
	conn, err := pgconn.Construct(&pgconn.HijackedConn{Conn: ours, Config: config})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, theirs.Close()) })
	s := &fakeSender{conn: theirs}
	go func() {
		for backend := pgproto3.NewBackend(theirs, theirs); ; {
			message, err := backend.Receive()
			if err != nil {
				return
			}
			for status := message.(*pgproto3.CopyData).Data[1:25]; len(status) > 0; status = status[8:] { // written, flushed, applied
				s.confirmed.Store(max(s.confirmed.Load(), binary.BigEndian.Uint64(status)))
			}
		}
	}()
	return s, &walReader{conn: conn, at: at}
}

func (s *fakeSender) send(at Position, wal []byte) error {
	header := make([]byte, 25)
	header[0] = pglogrepl.XLogDataByteID
	binary.BigEndian.PutUint64(header[1:], uint64(at))
	message, err := (&pgproto3.CopyData{Data: append(header, wal...)}).Encode(nil)
	if err == nil {
		_, err = s.conn.Write(message)
	}
	return err
}

// heldWriter answers each batch when the test says so.
type heldWriter struct {
	answers      chan error
	acknowledged bytes.Buffer
}

func (w *heldWriter) AppendBatch(ctx context.Context, batch []wpd.Entry, _ ...wpd.AppendOption) (wpd.Ack, error) {
	select {
	case <-ctx.Done():
		return wpd.Ack{}, ctx.Err()
	case err := <-w.answers:
		for _, e := range batch {
			if err == nil {
				w.acknowledged.Write(e.Data)
			}
		}
		return wpd.Ack{}, err
	}
}

func TestConfirmsOnlyAcknowledgedWAL(t *testing.T) {
	for _, failure := range []error{wpd.ErrUncertain, &wpd.FencedError{What: "term"}} {
		bubble.Test(t, func(t *testing.T) {
			const start = testSegment - 250 // so that the WAL crosses into the next segment
			server, in := newFakeSender(t, start)
			writer, wal, ended := &heldWriter{answers: make(chan error)}, randomWAL(1, 500), make(chan error)
			r := &receiver{ReceiveConfig: ReceiveConfig{Metrics: NewMetrics(prometheus.NewRegistry(), "db")}}
			go func() { ended <- r.copy(t.Context(), in, writer, testSegment) }()
			check := func() {
				time.Sleep(2 * statusEvery)
				synctest.Wait()
				require.Equal(t, start+Position(writer.acknowledged.Len()), Position(server.confirmed.Load()), "the server was told of other WAL than wpd has acknowledged")
			}
			check()
			for sent := 0; sent < 400; sent += 100 {
				require.NoError(t, server.send(start+Position(sent), wal[sent:sent+100]))
				for check(); writer.acknowledged.Len() < sent+100; check() {
					writer.answers <- nil
				}
			}
			require.Equal(t, wal[:400], writer.acknowledged.Bytes())
			require.NoError(t, server.send(start+400, wal[400:]))
			writer.answers <- failure
			require.ErrorIs(t, <-ended, failure)
			check()
		})
	}
}

// The last entries are no proof: padding, and a record without a time, can be the same after a rollback.
func TestComparisonFindsADifferenceAnywhereAfterTheSlot(t *testing.T) {
	for seed := range uint64(40) {
		rnd, logs := rand.New(rand.NewPCG(seed, 0)), fakeLogs{}
		stored := randomWAL(1, 1<<20+rnd.IntN(1<<19)+100_000)
		written := Position(len(stored))
		if seed%2 == 0 {
			stored = append(stored, make([]byte, 2<<20-len(stored))...)
		}
		logs.addTimeline(t, rnd, 1, stored, 0, 4000)
		c, err := openCatalog(t.Context(), logs.source, "db")
		require.NoError(t, err)
		w, err := c.openWAL(t.Context(), c.newest())
		require.NoError(t, err)

		slot := Position(rnd.IntN(int(written)))
		changed := slot + Position(rnd.IntN(int(written-slot)))
		if seed%4 < 2 { // a new slot
			slot, changed = w.end+100, written-1-Position(rnd.IntN(20_000))
		}
		o, err := c.overlapBefore(t.Context(), w, w.end, slot)
		require.NoError(t, err)
		compare := func(wal []byte) (*walReader, error) {
			in := &walReader{at: o.from, data: wal[o.from:]}
			return in, o.compare(t.Context(), in)
		}
		served := append(bytes.Clone(stored), "new"...)
		in, err := compare(served)
		require.NoError(t, err, "seed %d", seed)
		require.Equal(t, "new", string(in.data))
		served[changed]++
		_, err = compare(served)
		require.IsType(t, &divergence{}, err, "seed %d", seed)
	}
}
