package rpc

import (
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// AtomicTo returns the message of a request. They share the entries' bytes.
func AtomicTo(r api.AtomicRequest) *logv1.AppendAtomicRequest {
	m := &logv1.AppendAtomicRequest{Id: r.ID, Sequence: r.Sequence}
	for _, p := range r.Parts {
		part := &logv1.AtomicPart{LogId: uint64(p.Log), IfTail: uint64(p.IfTail), Generation: uint64(p.Generation)}
		for _, e := range p.Entries {
			entry := &logv1.Entry{Data: e.Data}
			for _, h := range e.Headers {
				entry.Headers = append(entry.Headers, &logv1.Header{BinaryKey: []byte(h.Key), Value: h.Value})
			}
			part.Entries = append(part.Entries, entry)
		}
		m.Parts = append(m.Parts, part)
	}
	return m
}

// AtomicFrom is the reverse of AtomicTo. It leaves the names of logs to the caller.
func AtomicFrom(m *logv1.AppendAtomicRequest) api.AtomicRequest {
	r := api.AtomicRequest{ID: m.GetId(), Sequence: m.GetSequence()}
	for _, p := range m.GetParts() {
		part := api.AtomicPart{Log: fragment.LogID(p.GetLogId()), IfTail: fragment.LSN(p.GetIfTail()), Generation: fragment.Generation(p.GetGeneration())}
		for _, e := range p.GetEntries() {
			entry := fragment.Entry{Data: e.GetData()}
			for _, h := range e.GetHeaders() {
				entry.Headers = append(entry.Headers, fragment.Header{Key: h.GetKey() + string(h.GetBinaryKey()), Value: h.GetValue()})
			}
			part.Entries = append(part.Entries, entry)
		}
		r.Parts = append(r.Parts, part)
	}
	return r
}

// AtomicAcksTo returns the response to an atomic append.
func AtomicAcksTo(acks []api.Ack) *logv1.AppendAtomicResponse {
	m := &logv1.AppendAtomicResponse{}
	for _, a := range acks {
		m.Parts = append(m.Parts, &logv1.AppendEntriesResponse{FromLsn: uint64(a.From), ToLsn: uint64(a.To), TimeMicros: int64(a.Time), Durability: logv1.Durability(a.Durability)})
	}
	return m
}

// AtomicAcksFrom is the reverse of AtomicAcksTo.
func AtomicAcksFrom(m *logv1.AppendAtomicResponse) (acks []api.Ack) {
	for _, a := range m.GetParts() {
		acks = append(acks, api.Ack{
			From: fragment.LSN(a.GetFromLsn()), To: fragment.LSN(a.GetToLsn()), Time: fragment.Micros(a.GetTimeMicros()), Durability: api.Durability(a.GetDurability()),
		})
	}
	return acks
}

// WithText gives the error of a failed call the text that the node sent with the status. FromError keeps
// only the details of an error that has some, and so loses which log of an atomic append it is about.
func WithText(err, sent error) error {
	if s := status.Convert(sent); err != nil && len(s.Details()) > 0 {
		return &remote{s.Message(), err}
	}
	return err
}
