package node_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/importing"
)

// importSource makes up the batches of a source, and remembers their entries.
type importSource struct {
	next    wpd.LSN
	time    fragment.Micros
	batches []fragment.Batch
	all     []update
}

// newImportSource begins a day before the present.
func newImportSource(first wpd.LSN) *importSource {
	return &importSource{next: first, time: fragment.Micros(time.Now().Add(-24 * time.Hour).UnixMicro())}
}

func (s *importSource) entry() fragment.Entry {
	key := fmt.Sprint("k", len(s.all)%5)
	e := fragment.Entry{Headers: []fragment.Header{fragment.KeyHeader([]byte(key))}, Data: fmt.Appendf(nil, "<%d>", s.next)}
	s.all = append(s.all, updateOf(s.next, s.time, e))
	s.next++
	return e
}

// dense adds a batch of a producer.
func (s *importSource) dense(n int) *importSource {
	s.time += 1e6
	stamp := fragment.Stamp{Log: 99, Attachment: 7, Epoch: 3, From: s.next, Time: s.time}
	var builder fragment.BatchBuilder
	for range n {
		e := s.entry()
		_ = builder.Add(e.Headers, e.Data) // it is within all limits
	}
	b := builder.Finish(fragment.BatchMeta{Producer: 5, ProducerEpoch: 2, FirstSeq: 40, Generation: 6, Codec: fragment.CodecS2})
	b.Stamp(stamp)
	s.batches = append(s.batches, b)
	return s
}

// sparse adds a batch with an entry at every third LSN, each a second after the one before. It begins and ends with a gap.
func (s *importSource) sparse(n int) *importSource {
	var builder fragment.SparseBuilder
	builder.Reset(s.next)
	for range n {
		s.next += 2
		s.time += 1e6
		lsn := s.next
		builder.Add(lsn, s.time, s.entry())
	}
	s.next += 2
	s.batches = append(s.batches, builder.Finish(99, s.next, fragment.BatchMeta{Codec: fragment.CodecZstd}))
	return s
}

func (s *importSource) gap(n wpd.LSN) *importSource {
	s.next += n
	return s
}

// mixedSource has every kind of batch, and ends with a gap.
func mixedSource(first wpd.LSN) *importSource {
	return newImportSource(first).gap(3).dense(4).sparse(5).dense(3).gap(1 << 32).dense(2).sparse(3).gap(10)
}

// send imports the LSNs before to, from where the Writer is.
func (s *importSource) send(t *testing.T, w *importing.Writer, to wpd.LSN) error {
	for _, b := range s.batches {
		w.Skip(min(b.From(), to))
		if b.From() >= to {
			break
		}
		if err := w.AppendBefore(t.Context(), b, to); err != nil {
			return err
		}
	}
	w.Skip(to)
	return w.Flush(t.Context())
}

// importClient is an importer's side of a client.
type importClient struct {
	importing.Service
	t      *testing.T
	sender *importing.Sender
}

func importsOf(t *testing.T, c *wpd.Client) importClient {
	service := c.Service().Imports()
	sender := importing.NewSender(service, importing.BytesDefault)
	t.Cleanup(sender.Close)
	return importClient{service, t, sender}
}

func (c importClient) create(spec importing.Spec) importing.Created {
	c.t.Helper()
	created, err := c.Create(c.t.Context(), spec)
	require.NoError(c.t, err)
	return created
}

func (c importClient) open(log wpd.LogID) *importing.Writer {
	c.t.Helper()
	w, err := c.sender.Open(c.t.Context(), log)
	require.NoError(c.t, err)
	return w
}

// imported creates a log, and imports all of a source into it.
func (c *cleaning) imported(spec importing.Spec, s *importSource) *keyedLog {
	c.Helper()
	imports := importsOf(c.T, c.node.Client())
	require.NoError(c, s.send(c.T, imports.open(imports.create(spec).Logs[0]), s.next))
	return &keyedLog{cleaning: c, name: spec.Name, all: s.all}
}

func (l *keyedLog) promote() {
	require.NoError(l, importsOf(l.T, l.node.Client()).Promote(l.Context(), l.log().ID()))
}

func importSpec(name string, first ...wpd.LSN) importing.Spec {
	return importing.Spec{Name: name, Source: "a test", First: first, Topic: len(first) > 1}
}
