package fsm

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
)

// loader puts records into a state. It demands their order; whether they make
// sense together is for Check.
type loader struct {
	s       *State
	known   *State // has records of logs to share; may be nil
	records uint64
	chain   *Chain     // takes the cuts that follow
	log     *Log       // takes the extents that follow
	extents []Extent   // of log, so far
	item    *TrashItem // takes the logs that follow
	stage   int        // of the last record
	ended   bool
}

// The stages of a snapshot, in order.
const (
	stageHead = iota + 1
	stageNode
	stageChain
	stageLog
	stageTrash
	stageToken
	stageDeleted
	stageEnd
)

var errOrder = errors.New("it is out of order")

func (l *loader) load(rec *fsmpb.Record) error {
	var err error
	switch k := rec.GetRecord().(type) {
	case *fsmpb.Record_Head:
		err = l.head(k.Head)
	case *fsmpb.Record_Node:
		err = l.node(k.Node)
	case *fsmpb.Record_Chain:
		err = l.beginChain(k.Chain)
	case *fsmpb.Record_Cut:
		err = l.cut(k.Cut)
	case *fsmpb.Record_LostObjects:
		err = l.lostObjects(k.LostObjects)
	case *fsmpb.Record_LostEntries:
		err = l.lostEntries(k.LostEntries)
	case *fsmpb.Record_Log:
		err = l.beginLog(k.Log)
	case *fsmpb.Record_Extent:
		err = l.extent(k.Extent)
	case *fsmpb.Record_ExtentRun:
		err = l.extentRun(k.ExtentRun)
	case *fsmpb.Record_CutRun:
		err = l.cutRun(k.CutRun)
	case *fsmpb.Record_MirrorState:
		err = l.mirrorState(k.MirrorState)
	case *fsmpb.Record_Hold:
		err = l.hold(k.Hold)
	case *fsmpb.Record_LogSnapshot:
		err = l.logSnapshot(k.LogSnapshot)
	case *fsmpb.Record_ValueSpan:
		err = l.valueSpan(k.ValueSpan)
	case *fsmpb.Record_Ancestor:
		err = l.ancestor(k.Ancestor)
	case *fsmpb.Record_SharedExtent:
		err = l.sharedExtent(k.SharedExtent)
	case *fsmpb.Record_TrashItem:
		err = l.beginTrashItem(k.TrashItem)
	case *fsmpb.Record_TrashCommit:
		err = l.trashCommit(k.TrashCommit)
	case *fsmpb.Record_Token:
		err = l.enter(stageToken)
		l.s.tokens = append(l.s.tokens, tokenOf(k.Token))
	case *fsmpb.Record_DeletedLog:
		err = l.deletedLog(k.DeletedLog)
	case *fsmpb.Record_End:
		err = l.end(k.End)
	default:
		err = errors.New("it is empty")
	}
	l.records++
	return err
}

// enter moves on to a stage, which may not lie behind, and finishes the chain
// or log that was being read.
func (l *loader) enter(stage int) error {
	if stage < l.stage || (l.stage == 0) != (stage == stageHead) || stage == l.stage && stage == stageHead {
		return errOrder
	}
	logsEnd := l.stage == stageLog && stage > stageLog
	l.stage = stage
	l.flush()
	if logsEnd {
		return l.nameLogs()
	}
	return l.flushTrashItem()
}

// nameLogs fills the tree by name.
func (l *loader) nameLogs() error {
	sorted, err := sortLogsByName(l.s)
	for _, x := range sorted {
		l.s.names.ReplaceOrInsert(x.log)
	}
	return err
}

func (l *loader) flush() {
	// The copies have no spare capacity.
	if l.chain != nil {
		l.chain.Cuts = slices.Clone(l.chain.Cuts)
		l.s.putChain(l.chain)
	}
	if l.log != nil {
		l.log.Extents = slices.Concat(l.extents)
		l.extents = l.extents[:0]
		if l.item == nil {
			putLogByID(l.s, l.share(l.log))
		}
	}
	l.chain, l.log = nil, nil
}

// share returns the known record of a log if that is equal to g, and otherwise g.
func (l *loader) share(g *Log) *Log {
	if l.known == nil {
		return g
	}
	g.pack()
	if known, ok := l.known.Log(g.ID); ok && reflect.DeepEqual(known, g) {
		return known
	}
	return g
}

func (l *loader) head(h *fsmpb.Head) error {
	if err := l.enter(stageHead); err != nil {
		return err
	}
	s := l.s
	s.applied = h.GetApplied()
	s.cluster.Incarnation = h.GetIncarnation()
	s.cluster.Feature = h.GetFeature()
	s.highestEpoch = fragment.Epoch(h.GetHighestEpoch())
	s.highestLog = fragment.LogID(h.GetHighestLog())
	s.highestAttachment = fragment.Attachment(h.GetHighestAttachment())
	s.lastBackup = lastBackupOf(h.GetLastBackup())
	for _, b := range h.GetBackupTargets() {
		s.backupTargets = append(s.backupTargets, lastBackupOf(b))
	}
	for _, b := range h.GetKeyCopies() {
		s.keyCopies = append(s.keyCopies, lastBackupOf(b))
	}
	s.topicDefaults = h.GetTopicDefaults()
	s.trashWindow = fragment.Micros(h.GetTrashWindowMicros())
	s.trashSince = fragment.Micros(h.GetTrashSinceMicros())
	s.deleted.forgotten = h.GetDeletionsForgotten()
	c := h.GetCollection()
	s.collection = Collection{
		Paused: c.GetPaused(), Changed: c.GetChanged(), CutsRequested: c.GetCutsRequested(),
		Point: c.GetPoint(), Time: fragment.Micros(c.GetTimeMicros()), Objects: c.GetObjects(), Bytes: c.GetBytes(),
	}
	if len(h.GetCluster()) > 0 {
		if len(h.GetCluster()) != len(s.cluster.ID) {
			return fmt.Errorf("the cluster id has %d bytes", len(h.GetCluster()))
		}
		s.cluster.ID = fragment.ClusterID(h.GetCluster())
	}
	return nil
}

func (l *loader) node(p *fsmpb.Node) error {
	if err := l.enter(stageNode); err != nil {
		return err
	}
	n := &Node{
		Identity: p.GetIdentity(), Name: p.GetName(), Boot: p.GetBoot(),
		GRPC: p.GetGrpc(), HTTP: p.GetHttp(), Raft: p.GetRaft(), Gossip: p.GetGossip(),
		Zone: p.GetZone(), Version: p.GetVersion(), Feature: featureOf(p.GetFeature()), Removed: p.GetRemoved(),
		Broker: p.GetBroker(), Kafka: p.GetKafka(), KafkaListeners: p.GetKafkaListeners(),
	}
	if len(p.GetNonce()) != len(n.Nonce) {
		return fmt.Errorf("the nonce of node %s has %d bytes", n.Identity, len(p.GetNonce()))
	}
	n.Nonce = fragment.Nonce(p.GetNonce())
	if last, ok := l.s.nodes.Max(); ok && last.Identity >= n.Identity {
		return errOrder
	}
	l.s.nodes.ReplaceOrInsert(n)
	return nil
}

func (l *loader) beginChain(p *fsmpb.Chain) error {
	if err := l.enter(stageChain); err != nil {
		return err
	}
	c := &Chain{
		Epoch:        fragment.Epoch(p.GetEpoch()),
		Node:         p.GetNode(),
		Boot:         p.GetBoot(),
		Incarnation:  p.GetIncarnation(),
		Window:       p.GetWindow(),
		Kind:         ChainKind(p.GetKind()),
		Log:          fragment.LogID(p.GetLog()),
		State:        ChainState(p.GetState()),
		DurableHint:  p.GetDurableHint(),
		Sealer:       p.GetSealer(),
		Seal:         Seal{At: p.GetSealAt(), Index: refOf(p.GetSealIndex())},
		Retired:      p.GetRetired(),
		CutsDone:     p.GetCutsDone(),
		Journals:     p.GetJournals(),
		LossAccepted: p.GetLossAccepted(),
	}
	if have := len(p.GetNonce()); have != 0 && have != len(c.Nonce) {
		return fmt.Errorf("the nonce of chain %s has %d bytes", c.Epoch, have)
	}
	copy(c.Nonce[:], p.GetNonce())
	if err := c.loadJournalBuckets(p); err != nil {
		return err
	}
	x := p.GetCompaction()
	c.Compaction = Compaction{Version: x.GetVersion(), Job: jobOf(x.GetJob()), From: x.GetFrom(), To: x.GetTo()}
	if last, ok := l.s.chains.Max(); ok && last.Epoch >= c.Epoch {
		return errOrder
	}
	l.chain = c
	return nil
}

func (l *loader) cut(p *fsmpb.Cut) error {
	if l.chain == nil {
		return errOrder
	}
	l.chain.Cuts = append(l.chain.Cuts, fragment.Cut{From: p.GetFrom(), To: p.GetTo(), Index: refOf(p.GetIndex())})
	return nil
}

func (l *loader) beginLog(p *fsmpb.Log) error {
	g := &Log{
		ID:            fragment.LogID(p.GetId()),
		Name:          p.GetName(),
		Config:        configOf(p.GetConfig()),
		ConfigVersion: p.GetConfigVersion(),
		Generation:    fragment.Generation(p.GetGeneration()),
		Term64:        p.GetTerm64(),
		Released:      p.GetReleased(),
		Import:        importOf(p.GetImport()),
		Importer:      p.GetImporter(),
		Attachment:    fragment.Attachment(p.GetAttachment()),
		First:         fragment.LSN(p.GetFirst()),
		Created:       fragment.Micros(p.GetCreatedMicros()),
		Expired:       fragment.Micros(p.GetExpiredMicros()),
		Creator:       intern(p.GetCreator()),
		Fork:          forkOf(p.GetFork(), nil, nil),
		Base:          baseOf(p.GetBase()),
		FormerID:      fragment.LogID(p.GetFormerId()),
		InheritedFrom: fragment.LSN(p.GetInheritedFrom()),
		recoveredEnds: recoveredEndsOf(p.GetRecoveredEnds()),
	}
	if l.item != nil {
		l.beginTrashedLog(g, fragment.LSN(p.GetTrashTail()))
		return nil
	}
	if err := l.enter(stageLog); err != nil {
		return err
	}
	if last, ok := l.s.logs.Max(); ok && last.ID >= g.ID {
		return errOrder
	}
	l.log = g
	return nil
}

func (l *loader) extent(p *fsmpb.Extent) error {
	if l.log == nil || len(l.log.Holds) > 0 {
		return errOrder
	}
	l.extents = append(l.extents, extentOf(p))
	return nil
}

func (l *loader) hold(p *fsmpb.Hold) error {
	if l.log == nil {
		return errOrder
	}
	l.log.Holds = append(l.log.Holds, api.Hold{Name: p.GetName(), From: fragment.LSN(p.GetFrom())})
	return nil
}

func (l *loader) end(p *fsmpb.End) error {
	if err := l.enter(stageEnd); err != nil {
		return err
	}
	if p.GetRecords() != l.records {
		return fmt.Errorf("it counts %d records before it, there are %d", p.GetRecords(), l.records)
	}
	l.ended = true
	return nil
}
