package rpc

import (
	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// CursorTo returns the message of a cursor.
func CursorTo(c api.Cursor) *logv1.Cursor {
	return &logv1.Cursor{
		Name: c.Name, NextLsn: uint64(c.Next), Epoch: c.Epoch, Hold: c.Hold, UpdatedMicros: microsTo(c.Updated), Lag: c.Lag, Trimmed: c.Trimmed,
		Created: c.Created, TombstonesFrom: uint64(c.TombstonesFrom),
	}
}

// CursorFrom is the reverse of CursorTo.
func CursorFrom(m *logv1.Cursor) api.Cursor {
	return api.Cursor{
		Name: m.GetName(), Next: fragment.LSN(m.GetNextLsn()), Epoch: m.GetEpoch(), Hold: m.GetHold(),
		Updated: microsFrom(m.GetUpdatedMicros()), Lag: m.GetLag(), Trimmed: m.GetTrimmed(), Created: m.GetCreated(),
		TombstonesFrom: fragment.LSN(m.GetTombstonesFrom()),
	}
}

// CursorStartTo returns the message of a position; nil for api.CursorStays.
func CursorStartTo(s api.CursorStart) *logv1.CursorStart {
	if s == api.CursorStays {
		return nil
	}
	m := ReadTo(api.ReadRequest{From: s.From, Value: s.Value, Time: s.Time})
	return &logv1.CursorStart{From: m.From, Value: m.Value, TimeMicros: m.TimeMicros}
}

// CursorStartFrom is the reverse of CursorStartTo. Errors: those of ReadFrom.
func CursorStartFrom(m *logv1.CursorStart) (api.CursorStart, error) {
	if m == nil {
		return api.CursorStays, nil
	}
	r, err := ReadFrom(&logv1.ReadRequest{From: m.GetFrom(), Value: m.GetValue(), TimeMicros: m.GetTimeMicros()})
	return api.CursorStart{From: r.From, Value: r.Value, Time: r.Time}, err
}
