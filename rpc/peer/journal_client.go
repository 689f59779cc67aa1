package peer

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	peerv1 "github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/segment/journal"
)

// journalFrameBytes bounds the records in one message.
const journalFrameBytes = 256 << 10

// refusals are the errors of package journal that keep their meaning on the wire.
var refusals = map[peerv1.JournalRefusal]error{
	peerv1.JournalRefusal_JOURNAL_REFUSAL_FENCED:  journal.ErrFenced,
	peerv1.JournalRefusal_JOURNAL_REFUSAL_DAMAGED: journal.ErrDamaged,
	peerv1.JournalRefusal_JOURNAL_REFUSAL_FULL:    journal.ErrFull,
}

// refusalError is a refusal in the other node's words.
type refusalError struct {
	text string
	kind error // nil: none of refusals
}

func (e *refusalError) Error() string { return e.text }
func (e *refusalError) Unwrap() error { return e.kind }

// Journals returns the journals of the node with an identity. Each call asks find where that
// node serves.
func (c *Client) Journals(identity string, find func(identity string) (health.Callee, error)) journal.Member {
	return &remoteJournals{c: c, identity: identity, find: find}
}

type remoteJournals struct {
	c        *Client
	identity string
	find     func(identity string) (health.Callee, error)
}

func (m *remoteJournals) name(epoch fragment.Epoch) *peerv1.JournalName {
	return &peerv1.JournalName{ChainEpoch: uint64(epoch), Member: m.identity}
}

// call runs f on a connection for feeds, so that no lease renewal waits behind records.
func (m *remoteJournals) call(ctx context.Context, f func(context.Context, peerv1.JournalServiceClient) error) error {
	to, err := m.find(m.identity)
	if err != nil {
		return err
	}
	x, _, err := m.c.acquire(to, true)
	if err != nil {
		return &BrokenError{Addr: to.Addr, Err: err}
	}
	defer m.c.release(x, false)
	out, err := m.c.outgoing(ctx)
	if err != nil {
		return err
	}
	out, cancel := context.WithCancel(out)
	defer cancel()
	err = f(out, peerv1.NewJournalServiceClient(x))
	if _, refused := errors.AsType[*refusalError](err); refused || err == nil || errors.Is(err, journal.ErrDamaged) {
		return err
	}
	if said := fromStatus(err); said != nil {
		return said
	}
	return m.c.broken(ctx, to.Addr, true, err)
}

type replicateStream = grpc.BidiStreamingClient[peerv1.ReplicateRequest, peerv1.ReplicateResponse]

// Replicate implements journal.Member. It sends without waiting for acknowledgements.
func (m *remoteJournals) Replicate(ctx context.Context, epoch fragment.Epoch, src journal.Source) error {
	return m.call(ctx, func(ctx context.Context, service peerv1.JournalServiceClient) error {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		stream, err := service.Replicate(ctx)
		if err != nil {
			return err
		}
		// After io.EOF from a send, receiving returns the reason.
		if err := stream.Send(&peerv1.ReplicateRequest{Journal: m.name(epoch)}); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if err := receiveAck(stream, src); err != nil {
			return err
		}
		sent := make(chan struct{})
		go func() {
			defer close(sent)
			if err := sendBatches(ctx, stream, src); !errors.Is(err, io.EOF) {
				cancel(err)
			}
		}()
		for err == nil {
			err = receiveAck(stream, src)
		}
		cancel(err)
		<-sent
		return context.Cause(ctx)
	})
}

func receiveAck(stream replicateStream, src journal.Source) error {
	a, err := stream.Recv()
	if err != nil {
		return err
	}
	if a.GetRefusal() != peerv1.JournalRefusal_JOURNAL_REFUSAL_UNSPECIFIED {
		return &refusalError{text: a.GetMessage(), kind: refusals[a.GetRefusal()]}
	}
	return src.Ack(a.GetHeld())
}

func sendBatches(ctx context.Context, stream replicateStream, src journal.Source) error {
	for {
		b, err := src.Next(ctx)
		if err != nil {
			return err
		}
		f := &rpc.JournalFrame{Uploaded: b.Uploaded, First: b.First}
		err = splitRecords(b.Records, func(piece []byte) { f.Add(piece) }, func() error {
			full := f
			f = &rpc.JournalFrame{Uploaded: b.Uploaded, First: b.First}
			return stream.SendMsg(full)
		})
		if err != nil {
			return err
		}
	}
}

// splitRecords passes the encoded records to add, without copying their bodies. It calls flush
// whenever a message is full, and at the end.
func splitRecords(records []journal.Record, add func([]byte), flush func() error) error {
	size := 0
	for i := range records {
		size += journal.PrefixBytes + len(records[i].Head)
	}
	heads := make([]byte, 0, size)
	room := journalFrameBytes
	for i := range records {
		r, start := &records[i], len(heads)
		heads = append(r.AppendPrefix(heads), r.Head...)
		for _, part := range [][]byte{heads[start:], r.Body} {
			for len(part) > 0 {
				if room == 0 {
					if err := flush(); err != nil {
						return err
					}
					room = journalFrameBytes
				}
				n := min(room, len(part))
				add(part[:n])
				part, room = part[n:], room-n
			}
		}
	}
	return flush()
}

// Fence implements journal.Member.
func (m *remoteJournals) Fence(ctx context.Context, epoch fragment.Epoch, progress journal.Progress) (held journal.Held, err error) {
	err = m.call(ctx, func(ctx context.Context, service peerv1.JournalServiceClient) error {
		stream, err := service.Fence(ctx, &peerv1.FenceRequest{Journal: m.name(epoch)})
		if err != nil {
			return err
		}
		var records []journal.Record
		var rest []byte
		for {
			a, err := stream.Recv()
			if err != nil {
				return err
			}
			progress.Report()
			// The parsed records end where rest begins, so appending does not touch them.
			if records, rest, err = journal.ParseRecords(records, append(rest, a.GetRecords()...)); err != nil {
				return err
			}
			if s := a.GetSummary(); s != nil {
				if n := len(records); len(rest) > 0 || n > 0 && records[n-1].Seq != s.GetLast() {
					return fmt.Errorf("the records of journal %d do not end with record %d", uint64(epoch), s.GetLast())
				}
				held = journal.Held{Intact: s.GetIntact(), Damage: s.GetDamage(), Uploaded: s.GetUploaded(), Last: s.GetLast(), Records: records}
				_, _ = stream.Recv() // the end; the server counts a cancelled call against the connection
				return nil
			}
		}
	})
	return held, err
}
