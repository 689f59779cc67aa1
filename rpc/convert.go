package rpc

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logsettings"
)

// Conversions between wal/api types and messages: XTo makes the message, and XFrom reads it. A nil message reads as the
// zero value.

func ConfigTo(c api.LogConfig) *logv1.LogConfig {
	c.ContentType = strings.ToValidUTF8(c.ContentType, "\ufffd")
	m := &logv1.LogConfig{}
	logsettings.ToMessage(c, m)
	return m
}

func ConfigFrom(m *logv1.LogConfig) api.LogConfig { return logsettings.FromMessage(m) }

func HoldTo(h api.Hold) *logv1.Hold { return &logv1.Hold{Name: h.Name, FromLsn: uint64(h.From)} }

func HoldFrom(m *logv1.Hold) api.Hold {
	return api.Hold{Name: m.GetName(), From: fragment.LSN(m.GetFromLsn())}
}

func LogTo(l api.LogInfo) *logv1.Log {
	m := &logv1.Log{
		Name: l.Name, Id: uint64(l.ID), Config: ConfigTo(l.Config), ConfigVersion: l.ConfigVersion,
		Generation: uint64(l.Generation), Term: l.Term, CreatedMicros: microsTo(l.Created),
		FirstLsn: uint64(l.First), TailLsn: uint64(l.Tail), Bytes: l.Bytes, TrimmedBytes: l.TrimmedBytes,
		Writer: l.Writer, ChainEpoch: uint64(l.Epoch), ExpiredMicros: microsTo(l.Expired),
		Released:    l.Generation != 0 && !l.Exclusive,
		NotUploaded: l.NotUploaded, TailUnconfirmed: l.TailUnconfirmed, Fallback: l.Fallback, Partitions: uint32(l.Partitions), CleanupPolicy: l.CleanupPolicy,
		LastAppendMicros: microsTo(l.LastAppend), Closed: l.Closed, ExpiresAtMicros: microsTo(l.ExpiresAt), TtlMicros: durationTo(l.TTL),
		Importing: l.Importing, ImportSource: l.ImportSource, MirrorStopped: l.MirrorStopped, MirrorOverrides: l.MirrorOverrides,
	}
	if f := l.Fork; f.At != 0 {
		m.Fork = &logv1.Fork{Source: f.Source, SourceId: uint64(f.SourceID), AtLsn: uint64(f.At), SharedBytes: f.SharedBytes}
	}
	if c := l.Cleaning; c != (api.CleaningInfo{}) {
		m.Cleaning = &logv1.Cleaning{
			ToLsn: uint64(c.To), Entries: c.Entries, Bytes: c.Bytes, TimeMicros: microsTo(c.Time), UncleanedBytes: c.UncleanedBytes,
			DroppedTombstoneLsn: uint64(c.DroppedTombstone),
		}
	}
	for _, k := range l.Keys {
		m.KeyIds = append(m.KeyIds, k[:])
	}
	for _, x := range l.Snapshots {
		m.Snapshots = append(m.Snapshots, SnapshotTo(x))
	}
	for _, x := range l.AcceptedLosses {
		m.AcceptedLosses = append(m.AcceptedLosses, &logv1.AcceptedLoss{FromLsn: uint64(x.From), ToLsn: uint64(x.To)})
	}
	for _, h := range l.Holds {
		m.Holds = append(m.Holds, HoldTo(h))
	}
	for _, x := range l.Extents[max(0, len(l.Extents)-listedExtentsMax):] {
		m.Extents = append(m.Extents, &logv1.Extent{
			ChainEpoch: uint64(x.Chain), Attachment: uint64(x.Attachment), FromLsn: uint64(x.From), ToLsn: uint64(x.To),
		})
	}
	return m
}

func LogFrom(m *logv1.Log) api.LogInfo {
	l := api.LogInfo{
		Name: m.GetName(), ID: fragment.LogID(m.GetId()), Config: ConfigFrom(m.GetConfig()), ConfigVersion: m.GetConfigVersion(),
		Generation: fragment.Generation(m.GetGeneration()), Created: microsFrom(m.GetCreatedMicros()),
		First: fragment.LSN(m.GetFirstLsn()), Tail: fragment.LSN(m.GetTailLsn()), Bytes: m.GetBytes(), TrimmedBytes: m.GetTrimmedBytes(),
		Writer: m.GetWriter(), Epoch: fragment.Epoch(m.GetChainEpoch()), Expired: microsFrom(m.GetExpiredMicros()),
		Exclusive:   m.GetGeneration() != 0 && !m.GetReleased(),
		NotUploaded: m.GetNotUploaded(), TailUnconfirmed: m.GetTailUnconfirmed(),
		Fallback: m.GetFallback(), Partitions: int(m.GetPartitions()), CleanupPolicy: m.GetCleanupPolicy(),
		LastAppend: microsFrom(m.GetLastAppendMicros()), Closed: m.GetClosed(), ExpiresAt: microsFrom(m.GetExpiresAtMicros()), TTL: DurationFrom(m.GetTtlMicros()),
		Importing: m.GetImporting(), ImportSource: m.GetImportSource(), MirrorStopped: m.GetMirrorStopped(), MirrorOverrides: m.GetMirrorOverrides(),
	}
	l.Config.TTL = l.TTL // a node of 0.8.0 has only that field
	l.Term = termFrom(m.GetTerm(), m.GetGeneration())
	f, c := m.GetFork(), m.GetCleaning()
	l.Cleaning = api.CleaningInfo{
		To: fragment.LSN(c.GetToLsn()), Entries: c.GetEntries(), Bytes: c.GetBytes(), Time: microsFrom(c.GetTimeMicros()), UncleanedBytes: c.GetUncleanedBytes(),
		DroppedTombstone: fragment.LSN(c.GetDroppedTombstoneLsn()),
	}
	l.Fork = api.ForkInfo{Source: f.GetSource(), SourceID: fragment.LogID(f.GetSourceId()), At: fragment.LSN(f.GetAtLsn()), SharedBytes: f.GetSharedBytes()}
	for _, b := range m.GetKeyIds() {
		var k fragment.KeyID
		copy(k[:], b)
		l.Keys = append(l.Keys, k)
	}
	for _, x := range m.GetSnapshots() {
		l.Snapshots = append(l.Snapshots, SnapshotFrom(x))
	}
	for _, x := range m.GetAcceptedLosses() {
		l.AcceptedLosses = append(l.AcceptedLosses, api.LostRange{From: fragment.LSN(x.GetFromLsn()), To: fragment.LSN(x.GetToLsn())})
	}
	for _, h := range m.GetHolds() {
		l.Holds = append(l.Holds, HoldFrom(h))
	}
	for _, x := range m.GetExtents() {
		l.Extents = append(l.Extents, api.Extent{
			Chain: fragment.Epoch(x.GetChainEpoch()), Attachment: fragment.Attachment(x.GetAttachment()),
			From: fragment.LSN(x.GetFromLsn()), To: fragment.LSN(x.GetToLsn()),
		})
	}
	return l
}

func ProducerTo(p api.ProducerInfo) *logv1.Producer {
	return &logv1.Producer{
		Name: p.Name, Id: uint64(p.ID), Epoch: uint64(p.Epoch), LastSequence: p.Last, LastLsn: uint64(p.LastLSN), TimeMicros: microsTo(p.Time),
	}
}

func ProducerFrom(m *logv1.Producer) api.ProducerInfo {
	return api.ProducerInfo{
		Name: m.GetName(), ID: fragment.ProducerID(m.GetId()), Epoch: fragment.ProducerEpoch(m.GetEpoch()),
		Last: m.GetLastSequence(), LastLSN: fragment.LSN(m.GetLastLsn()), Time: microsFrom(m.GetTimeMicros()),
	}
}

// LevelTo leaves nothing to the node's default.
func LevelTo(l api.Level) *logv1.Level {
	return &logv1.Level{
		AtLeastLsn: uint64(l.AtLeast), Linearizable: l.Linearizable, MaxLagMicros: durationTo(l.MaxLag), Uploaded: l.Uploaded,
		Incarnation: l.Incarnation, Stable: l.Stable, AllowStale: !l.Linearizable, ByDefault: l.ByDefault,
	}
}

// LevelFrom adds the default level, unless m asks for another.
func LevelFrom(m *logv1.Level) api.Level {
	return levelFrom(m, false)
}

// levelFrom is LevelFrom for a read. One that follows gets every entry in the end, and so needs no default.
func levelFrom(m *logv1.Level, follow bool) api.Level {
	l := api.Level{
		AtLeast: fragment.LSN(m.GetAtLeastLsn()), Linearizable: m.GetLinearizable(), MaxLag: DurationFrom(m.GetMaxLagMicros()), Uploaded: m.GetUploaded(),
		Incarnation: m.GetIncarnation(), Stable: m.GetStable(), ByDefault: m.GetByDefault(),
	}
	if follow || m.GetAllowStale() {
		return l
	}
	return api.OrDefaultLevel(l)
}

// termFrom returns the term of an answer. A node of an earlier release sends it only within the generation.
func termFrom(term, generation uint64) uint64 {
	return cmp.Or(term, uint64(fragment.Generation(generation).Term()))
}

func OpenTo(r api.OpenRequest) *logv1.OpenProducerRequest {
	m := &logv1.OpenProducerRequest{
		LogId: uint64(r.Log), Name: r.Name, ProducerId: uint64(r.ID), Epoch: uint64(r.Epoch), Exclusive: r.Exclusive, Generation: uint64(r.Generation),
		Reuse: r.Reuse,
	}
	if r.Term <= math.MaxUint32 { // a node of 0.5.0 knows only this field
		m.Term = uint32(r.Term)
	} else {
		m.Term64 = r.Term
	}
	return m
}

// OpenFrom refuses, with ErrInvalid, a request with two terms.
func OpenFrom(m *logv1.OpenProducerRequest) (api.OpenRequest, error) {
	if m.GetTerm() != 0 && m.GetTerm64() != 0 {
		return api.OpenRequest{}, fmt.Errorf("%w: a term is given as term or as term64, not as both", api.ErrInvalid)
	}
	return api.OpenRequest{
		Log: fragment.LogID(m.GetLogId()), Name: m.GetName(), ID: fragment.ProducerID(m.GetProducerId()),
		Epoch: fragment.ProducerEpoch(m.GetEpoch()), Exclusive: m.GetExclusive(), Generation: fragment.Generation(m.GetGeneration()),
		Reuse: m.GetReuse(), Term: cmp.Or(m.GetTerm64(), uint64(m.GetTerm())),
	}, nil
}

func OpenedTo(o api.Opened) *logv1.OpenProducerResponse {
	return &logv1.OpenProducerResponse{
		ProducerId: uint64(o.ID), Epoch: uint64(o.Epoch), LastSequence: o.Last, LastLsn: uint64(o.LastLSN),
		Generation: uint64(o.Generation), TailLsn: uint64(o.Tail), EntryBytesMax: o.EntryBytesMax, Closable: o.Closable, Codec: uint32(o.Codec),
		Term64: o.Term, DeepPipeline: o.DeepPipeline,
	}
}

func OpenedFrom(m *logv1.OpenProducerResponse) api.Opened {
	return api.Opened{
		ID: fragment.ProducerID(m.GetProducerId()), Epoch: fragment.ProducerEpoch(m.GetEpoch()), Last: m.GetLastSequence(),
		LastLSN: fragment.LSN(m.GetLastLsn()), Generation: fragment.Generation(m.GetGeneration()),
		Tail: fragment.LSN(m.GetTailLsn()), EntryBytesMax: m.GetEntryBytesMax(), Closable: m.GetClosable(), Term: termFrom(m.GetTerm64(), m.GetGeneration()),
		Codec: fragment.Codec(min(m.GetCodec(), uint32(fragment.CodecZstd))), // a later version may name one that this cannot write

		DeepPipeline: m.GetDeepPipeline(),
	}
}

// froms maps positions to their message values. If a position has several, the first is sent.
var froms = []struct {
	m logv1.ReadFrom
	a api.From
}{
	{logv1.ReadFrom_READ_FROM_EARLIEST, api.FromEarliest},
	{logv1.ReadFrom_READ_FROM_UNSPECIFIED, api.FromEarliest},
	{logv1.ReadFrom_READ_FROM_TAIL, api.FromTail},
	{logv1.ReadFrom_READ_FROM_LSN, api.FromLSN},
	{logv1.ReadFrom_READ_FROM_LAST, api.FromLast},
	{logv1.ReadFrom_READ_FROM_TIME, api.FromTime},
}

func ReadTo(r api.ReadRequest) *logv1.ReadRequest {
	m := &logv1.ReadRequest{
		LogId: uint64(r.Log), Value: r.Value, TimeMicros: int64(r.Time), ToLsn: uint64(r.To), UntilMicros: int64(r.Until),
		Limit: r.Limit, Follow: r.Follow, Level: LevelTo(r.Level), Uncommitted: r.Uncommitted,
		WholeLog: r.WholeLog, WholeTopic: r.WholeTopic, KafkaBatches: true, Sparse: true,
		Backward: r.Backward, LastOmitsChunks: r.LastOmitsChunks,
	}
	m.Level.History = r.History.String()
	for _, f := range froms {
		if f.a == r.From {
			m.From = f.m
			break
		}
	}
	return m
}

// ReadFrom refuses, with ErrInvalid, a position that it does not know, a malformed history, and
// times before 1970.
func ReadFrom(m *logv1.ReadRequest) (api.ReadRequest, error) {
	if m.GetTimeMicros() < 0 || m.GetUntilMicros() < 0 {
		return api.ReadRequest{}, fmt.Errorf("%w: a time before 1970", api.ErrInvalid)
	}
	history, err := api.ParseHistory(m.GetLevel().GetHistory())
	if err != nil {
		return api.ReadRequest{}, err
	}
	from := m.GetFrom()
	if m.GetBackward() && from == logv1.ReadFrom_READ_FROM_UNSPECIFIED {
		from = logv1.ReadFrom_READ_FROM_TAIL
	}
	for _, f := range froms {
		if f.m == from {
			return api.ReadRequest{
				Log: fragment.LogID(m.GetLogId()), From: f.a, Value: m.GetValue(), Time: fragment.Micros(m.GetTimeMicros()),
				To: fragment.LSN(m.GetToLsn()), Until: fragment.Micros(m.GetUntilMicros()),
				Limit: m.GetLimit(), Follow: m.GetFollow(), Level: levelFrom(m.GetLevel(), m.GetFollow()),
				Uncommitted: m.GetUncommitted(), WholeLog: m.GetWholeLog(), WholeTopic: m.GetWholeTopic(), History: history,
				Backward: m.GetBackward(), LastOmitsChunks: m.GetLastOmitsChunks(),
			}, nil
		}
	}
	return api.ReadRequest{}, fmt.Errorf("%w: unknown position %d to read from", api.ErrInvalid, m.GetFrom())
}

func microsTo(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMicro()
}

func microsFrom(us int64) time.Time {
	if us == 0 {
		return time.Time{}
	}
	return time.UnixMicro(us).UTC()
}

func durationTo(d time.Duration) uint64 {
	if d <= 0 {
		return 0
	}
	return uint64(max(d.Microseconds(), 1)) // round up, because 0 means "no bound"
}

// DurationFrom converts microseconds from a message to a duration.
func DurationFrom(us uint64) time.Duration {
	return time.Duration(min(us, math.MaxInt64/uint64(time.Microsecond))) * time.Microsecond
}

// listedExtentsMax is how many of its newest extents a logv1.Log has. They take less than three quarters of MessageBytesMax.
const listedExtentsMax = 16384
