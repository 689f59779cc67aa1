package fsm

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// What each thing is in a snapshot. The loader is the inverse.

func (s *State) headProto() *fsmpb.Head {
	h := &fsmpb.Head{
		Applied:           s.applied,
		Incarnation:       s.cluster.Incarnation,
		Feature:           s.cluster.Feature,
		HighestEpoch:      uint64(s.highestEpoch),
		HighestLog:        uint64(s.highestLog),
		HighestAttachment: uint64(s.highestAttachment),
		TrashWindowMicros: int64(s.trashWindow), TrashSinceMicros: int64(s.trashSince),
		LastBackup: s.lastBackup.proto(), TopicDefaults: s.topicDefaults,
		DeletionsForgotten: s.deleted.forgotten,
	}
	for _, b := range s.keyCopies {
		h.KeyCopies = append(h.KeyCopies, b.proto())
	}
	for _, b := range s.backupTargets {
		h.BackupTargets = append(h.BackupTargets, b.proto())
	}
	if id := s.cluster.ID; !id.IsZero() {
		h.Cluster = id[:]
	}
	if c := s.collection; c != (Collection{}) {
		h.Collection = &fsmpb.Collection{
			Paused: c.Paused, Changed: c.Changed, CutsRequested: c.CutsRequested,
			Point: c.Point, TimeMicros: int64(c.Time), Objects: c.Objects, Bytes: c.Bytes,
		}
	}
	return h
}

func (n *Node) proto() *fsmpb.Node {
	return &fsmpb.Node{
		Identity: n.Identity, Name: n.Name, Boot: n.Boot, Nonce: n.Nonce[:],
		Grpc: n.GRPC, Http: n.HTTP, Raft: n.Raft, Gossip: n.Gossip,
		Zone: n.Zone, Version: n.Version, Feature: n.Feature, Removed: n.Removed,
		Broker: n.Broker, Kafka: n.Kafka, KafkaListeners: n.KafkaListeners,
	}
}

func (c *Chain) proto() *fsmpb.Chain {
	p := &fsmpb.Chain{
		Epoch:        uint64(c.Epoch),
		Node:         c.Node,
		Boot:         c.Boot,
		Incarnation:  c.Incarnation,
		Window:       c.Window,
		Kind:         uint32(c.Kind),
		Log:          uint64(c.Log),
		State:        uint32(c.State),
		DurableHint:  c.DurableHint,
		Sealer:       c.Sealer,
		Retired:      c.Retired,
		CutsDone:     c.CutsDone,
		Journals:     c.Journals,
		LossAccepted: c.LossAccepted,
	}
	if c.Nonce != (fragment.Nonce{}) {
		p.Nonce = slices.Clone(c.Nonce[:])
	}
	if len(c.JournalBuckets) > 0 {
		p.JournalBuckets = journalBucketsProto(c.JournalBuckets)
		p.JournalNonce = slices.Clone(c.JournalNonce[:])
	}
	if x := c.Compaction; x != (Compaction{}) {
		p.Compaction = &fsmpb.Compaction{Version: x.Version, Job: jobProto(x.Job), From: x.From, To: x.To}
	}
	if c.State == ChainSealed {
		p.SealAt, p.SealIndex = c.Seal.At, refProto(c.Seal.Index)
	}
	return p
}

func cutProto(c fragment.Cut) *fsmpb.Cut {
	return &fsmpb.Cut{From: c.From, To: c.To, Index: refProto(c.Index)}
}

// logRecords has the records that a snapshot needs for each log. Filling them again costs less than allocating them.
type logRecords struct {
	log, extent *fsmpb.Record
	config      fsmpb.LogConfig
	extents     []Extent
}

func newLogRecords() *logRecords {
	return &logRecords{
		log:    &fsmpb.Record{Record: &fsmpb.Record_Log{Log: new(fsmpb.Log)}},
		extent: &fsmpb.Record{Record: &fsmpb.Record_Extent{Extent: new(fsmpb.Extent)}},
	}
}

// ofLog returns a record that is valid until the next call.
func (r *logRecords) ofLog(l *Log, trashTail fragment.LSN) *fsmpb.Record {
	l.Config.fill(&r.config)
	*r.log.GetLog() = fsmpb.Log{
		Id:            uint64(l.ID),
		Name:          l.Name,
		Config:        &r.config,
		ConfigVersion: l.ConfigVersion,
		Generation:    uint64(l.Generation),
		Term64:        l.Term64,
		Released:      l.Released,
		Import:        importProto(l.Import),
		Importer:      l.Importer,
		Attachment:    uint64(l.Attachment),
		First:         uint64(l.First),
		CreatedMicros: int64(l.Created),
		ExpiredMicros: int64(l.Expired),
		Creator:       l.Creator,
		Fork:          forkProto(l.Fork),
		Base:          baseProto(l.Base),
		RecoveredEnds: recoveredEndsProto(l.recoveredEnds),
		FormerId:      uint64(l.FormerID),
		InheritedFrom: uint64(l.InheritedFrom),
		TrashTail:     uint64(trashTail),
	}
	return r.log
}

// ofExtent returns a record that is valid until the next call.
func (r *logRecords) ofExtent(x Extent) *fsmpb.Record {
	x.fill(r.extent.GetExtent())
	return r.extent
}

func (x Extent) proto() *fsmpb.Extent {
	p := new(fsmpb.Extent)
	x.fill(p)
	return p
}

func (x Extent) fill(p *fsmpb.Extent) {
	*p = fsmpb.Extent{
		Epoch:      uint64(x.Epoch),
		Attachment: uint64(x.Attachment),
		Previous:   uint64(x.Previous),
		First:      uint64(x.First),
		End:        uint64(x.End),
	}
}

func extentsProto(extents []Extent) []*fsmpb.Extent {
	var p []*fsmpb.Extent
	for _, x := range extents {
		p = append(p, x.proto())
	}
	return p
}

func extentsOf(p []*fsmpb.Extent) []Extent {
	var extents []Extent
	for _, x := range p {
		extents = append(extents, extentOf(x))
	}
	return extents
}

func extentOf(x *fsmpb.Extent) Extent {
	return Extent{
		Epoch:      fragment.Epoch(x.GetEpoch()),
		Attachment: fragment.Attachment(x.GetAttachment()),
		Previous:   fragment.Attachment(x.GetPrevious()),
		First:      fragment.LSN(x.GetFirst()),
		End:        fragment.LSN(x.GetEnd()),
	}
}

func refProto(r fragment.IndexRef) *fsmpb.Ref {
	return &fsmpb.Ref{Key: r.Key, Size: r.Size, Checksum: r.Checksum}
}

func refOf(r *fsmpb.Ref) fragment.IndexRef {
	return fragment.IndexRef{Key: r.GetKey(), Size: r.GetSize(), Checksum: r.GetChecksum()}
}

func jobProto(j fragment.Job) *fsmpb.Job {
	return &fsmpb.Job{Incarnation: j.Incarnation, Index: j.Index}
}

func jobOf(j *fsmpb.Job) fragment.Job {
	return fragment.Job{Incarnation: j.GetIncarnation(), Index: j.GetIndex()}
}
