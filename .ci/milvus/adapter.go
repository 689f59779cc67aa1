//go:build test

// Package milvus puts Milvus's WAL interface on wpd, so that Milvus's own tests can judge wpd.
// A channel is a log, a message ID is an LSN, and Milvus's term is the writer's term.
//
// It is a test only: Milvus's WALName is a closed enumeration, so the adapter borrows the name
// and the integer message IDs of Milvus's test WAL, which need the build tag "test".
package milvus

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/milvus-io/milvus/pkg/v2/proto/streamingpb"
	"github.com/milvus-io/milvus/pkg/v2/streaming/util/message"
	"github.com/milvus-io/milvus/pkg/v2/streaming/util/types"
	"github.com/milvus-io/milvus/pkg/v2/streaming/walimpls"
	"github.com/milvus-io/milvus/pkg/v2/streaming/walimpls/helper"
	"github.com/milvus-io/milvus/pkg/v2/streaming/walimpls/impls/walimplstest"

	"github.com/wpd-io/wpd"
)

// builder connects to the server at addr.
type builder struct{ addr string }

func (builder) Name() message.WALName { return message.WALNameTest }

func (b builder) Build() (walimpls.OpenerImpls, error) {
	client, err := wpd.Dial(context.Background(), b.addr)
	return opener{client}, err
}

type opener struct{ client *wpd.Client }

// Close drops the client's error: every append has already returned its own.
func (o opener) Close() { _ = o.client.Close() }

func (o opener) Open(ctx context.Context, opt *walimpls.OpenOption) (walimpls.WALImpls, error) {
	if err := opt.Validate(); err != nil {
		return nil, err
	}
	if opt.Channel.Term < 0 {
		return nil, fmt.Errorf("term %d is negative", opt.Channel.Term)
	}
	name := "milvus/" + opt.Channel.Name
	log, err := o.client.Create(ctx, name, wpd.LogConfig{EntryBytesMax: 8 << 20, Durability: wpd.DurabilityJournal})
	if errors.Is(err, wpd.ErrExists) {
		log, err = o.client.Log(ctx, name)
	}
	if err != nil {
		return nil, err
	}
	w := &wal{WALHelper: helper.NewWALHelper(opt), log: log}
	if opt.Channel.AccessMode == types.AccessModeRW {
		if w.writer, err = log.Writer(ctx, wpd.ExclusiveAt64(uint64(opt.Channel.Term))); err != nil {
			return nil, fenced(err)
		}
	}
	return w, nil
}

// fenced adds Milvus's error to wpd's.
func fenced(err error) error {
	if _, ok := errors.AsType[*wpd.FencedError](err); ok {
		return fmt.Errorf("%w: %w", walimpls.ErrFenced, err)
	}
	return err
}

type wal struct {
	*helper.WALHelper
	log    *wpd.Log
	writer *wpd.Writer // nil if the channel is read-only
}

func (*wal) WALName() message.WALName { return message.WALNameTest }

func (w *wal) Close() {
	if w.writer != nil {
		_ = w.writer.Close() // every append has already returned its error
	}
}

// mustWrite panics on a read-only channel, as Milvus demands.
func (w *wal) mustWrite() {
	if w.writer == nil {
		panic("the channel is read-only")
	}
}

func (w *wal) Append(ctx context.Context, msg message.MutableMessage) (message.MessageID, error) {
	w.mustWrite()
	pb := msg.IntoMessageProto()
	entry := wpd.Entry{Data: pb.Payload}
	for key, value := range pb.Properties {
		entry.Headers = append(entry.Headers, wpd.Header{Key: key, Value: []byte(value)})
	}
	lsn, err := w.writer.AppendAsync(ctx, entry).Wait(ctx)
	if err != nil {
		return nil, fenced(err)
	}
	return walimplstest.NewTestMessageID(int64(lsn)), nil
}

// Truncate drops the messages up to and including id.
func (w *wal) Truncate(ctx context.Context, id message.MessageID) error {
	w.mustWrite()
	lsn, err := strconv.ParseUint(id.Marshal(), 10, 64)
	if err != nil {
		return err
	}
	return w.log.Trim(ctx, wpd.LSN(lsn)+1)
}

func (w *wal) Read(ctx context.Context, opt walimpls.ReadOption) (walimpls.ScannerImpls, error) {
	from := wpd.Earliest
	var lsn uint64
	var err error
	switch policy := opt.DeliverPolicy.GetPolicy().(type) {
	case *streamingpb.DeliverPolicy_Latest:
		from = wpd.Tail
	case *streamingpb.DeliverPolicy_StartFrom:
		lsn, err = strconv.ParseUint(policy.StartFrom.GetId(), 10, 64)
		from = wpd.From(wpd.LSN(lsn))
	case *streamingpb.DeliverPolicy_StartAfter:
		lsn, err = strconv.ParseUint(policy.StartAfter.GetId(), 10, 64)
		from = wpd.From(wpd.LSN(lsn) + 1)
	}
	if err != nil {
		return nil, err
	}
	reader, err := w.log.Reader(ctx, from, wpd.Follow(), wpd.Linearizable())
	if err != nil {
		return nil, err
	}
	s := &scanner{ScannerHelper: helper.NewScannerHelper(opt.Name), messages: make(chan message.ImmutableMessage, opt.ReadAheadBufferSize)}
	go func() {
		err := s.copy(reader)
		if s.Context().Err() != nil {
			err = nil // the scanner was closed
		}
		close(s.messages)
		s.Finish(errors.Join(err, reader.Close()))
	}()
	return s, nil
}

type scanner struct {
	*helper.ScannerHelper
	messages chan message.ImmutableMessage
}

func (s *scanner) Chan() <-chan message.ImmutableMessage { return s.messages }

func (s *scanner) copy(reader *wpd.Reader) error {
	for {
		entry, err := reader.Next(s.Context())
		if err != nil {
			return err
		}
		properties := make(map[string]string, len(entry.Headers))
		for _, h := range entry.Headers {
			properties[h.Key] = string(h.Value)
		}
		select {
		case s.messages <- message.NewImmutableMesasge(walimplstest.NewTestMessageID(int64(entry.LSN)), entry.Data, properties):
		case <-s.Context().Done():
			return nil
		}
	}
}
