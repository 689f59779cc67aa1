package fsm

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/wpd-io/wpd/fragment"
)

// State is the metadata. It is not safe for concurrent use; Frozen is.
//
// The trees are copy-on-write and what they point to never changes, so that a
// snapshot costs nothing until it is written.
type State struct {
	applied           uint64
	cluster           Cluster
	highestEpoch      fragment.Epoch
	highestLog        fragment.LogID
	highestAttachment fragment.Attachment
	collection        Collection
	lastBackup        LastBackup
	backupTargets     []LastBackup // by target; replaced as a whole, never changed in place
	keyCopies         []LastBackup // likewise
	topicDefaults     string

	nodes    tree[*Node]  // by identity
	chains   tree[*Chain] // by epoch
	unsealed tree[*Chain] // those of them that are not sealed
	logs     tree[*Log]   // by id
	names    tree[*Log]   // the same ones by name

	tokens  []*Token          // by name; replaced as a whole, never changed in place
	created tree[createdLogs] // derived from logs, for the tokens' quotas
	forks   tree[forkLink]    // derived from logs

	chainLinks tree[chainLink] // derived from logs
	chainUses  tree[chainUse]  // derived from logs
	keyLinks   tree[keyLink]   // derived from logs
	counts     logCounts
	changes    changeList

	snapshotMetadataBytes int    // derived from logs
	sealsDigest           uint64 // derived from chains; see HistoryDigest

	logsFootprint  Footprint // derived from logs
	trashFootprint Footprint // derived from trash

	trashWindow fragment.Micros
	trashSince  fragment.Micros  // the window of older items begins then
	trash       tree[*TrashItem] // by id
	trashLinks  tree[trashLink]  // derived from trash
	formerIDs   tree[*Log]       // the logs that have a FormerID, by that

	deleted deletedLogs

	// holders has the attachments under which a log has an extent, so that what
	// adopts logs one by one need not look at all of them each time. The first
	// adoption makes it, then it follows the logs; nil: it is not made. What a
	// command does never depends on whether it is, and no snapshot has it.
	holders attachmentSet
}

// New returns the state before the first command.
func New() *State {
	byEpoch := func(a, b *Chain) bool { return a.Epoch < b.Epoch }
	return &State{
		nodes:    newTree(func(a, b *Node) bool { return a.Identity < b.Identity }),
		chains:   newTree(byEpoch),
		unsealed: newTree(byEpoch),
		logs:     newTree(byID),
		forks:    newTree(forkLink.less),
		created:  newTree(func(a, b createdLogs) bool { return a.creator < b.creator }),
		names:    newTree(func(a, b *Log) bool { return a.Name < b.Name }),

		chainLinks: newTree(chainLink.less),
		chainUses:  newTree(func(a, b chainUse) bool { return a.epoch < b.epoch }),
		keyLinks:   newTree(keyLink.less),
		changes:    changeList{history: new(history)},

		trash:      newTree(func(a, b *TrashItem) bool { return a.ID < b.ID }),
		trashLinks: newTree(trashLink.less),
		formerIDs:  newTree(func(a, b *Log) bool { return a.FormerID < b.FormerID }),

		deleted: newDeletedLogs(),
	}
}

// Cluster returns the cluster's identity, incarnation and feature level.
func (s *State) Cluster() Cluster { return s.cluster }

// AppliedIndex returns the raft index of the last command, 0 before the first.
func (s *State) AppliedIndex() uint64 { return s.applied }

// HighestEpoch returns the highest chain epoch given out, 0 if none was.
func (s *State) HighestEpoch() fragment.Epoch { return s.highestEpoch }

// HighestLog returns the highest log id given out, 0 if none was.
func (s *State) HighestLog() fragment.LogID { return s.highestLog }

// HighestAttachment returns the highest attachment given out, 0 if none was.
func (s *State) HighestAttachment() fragment.Attachment { return s.highestAttachment }

// Node returns a node by its identity.
func (s *State) Node(identity string) (*Node, bool) {
	return s.nodes.Get(&Node{Identity: identity})
}

// NodeByName returns the node of that name that is not removed. It looks at
// every node.
func (s *State) NodeByName(name string) (*Node, bool) {
	for n := range s.Nodes() {
		if n.Name == name && !n.Removed {
			return n, true
		}
	}
	return nil, false
}

// Nodes yields all nodes in the order of their identities, also the removed.
func (s *State) Nodes() iter.Seq[*Node] { return ascend(s.nodes) }

// Chain returns a chain by its epoch.
func (s *State) Chain(e fragment.Epoch) (*Chain, bool) {
	key := chainKeys.Get().(*Chain)
	defer chainKeys.Put(key)
	key.Epoch = e
	return s.chains.Get(key)
}

// chainKeys is logKeys for chains.
var chainKeys = sync.Pool{New: func() any { return new(Chain) }}

// Chains yields all chains in the order of their epochs.
func (s *State) Chains() iter.Seq[*Chain] { return ascend(s.chains) }

// Unsealed yields the chains that are open or being sealed, in the order of
// their epochs. It costs nothing for those that are sealed.
func (s *State) Unsealed() iter.Seq[*Chain] { return ascend(s.unsealed) }

// ChainCount returns the number of chains.
func (s *State) ChainCount() int { return s.chains.Len() }

// Log returns a log by its id.
func (s *State) Log(id fragment.LogID) (*Log, bool) {
	key := logKeys.Get().(*Log)
	defer logKeys.Put(key)
	key.ID = id
	return s.logs.Get(key)
}

// logKeys spares a look-up the allocation of a whole Log, which costs more than the search.
var logKeys = sync.Pool{New: func() any { return new(Log) }}

// LogByName returns a log by its name.
func (s *State) LogByName(name string) (*Log, bool) {
	key := logKeys.Get().(*Log)
	defer logKeys.Put(key)
	key.Name = name
	return s.names.Get(key)
}

// Logs yields the logs whose names begin with prefix, in the order of their
// names.
func (s *State) Logs(prefix string) iter.Seq[*Log] { return s.LogsFrom(prefix, "") }

// LogsFrom is Logs, beginning after the name "after": so a listing goes on
// where its last page ended.
func (s *State) LogsFrom(prefix, after string) iter.Seq[*Log] {
	return func(yield func(*Log) bool) {
		s.names.AscendGreaterOrEqual(&Log{Name: max(prefix, after)}, func(l *Log) bool {
			if !strings.HasPrefix(l.Name, prefix) {
				return false
			}
			return after != "" && l.Name <= after || yield(l)
		})
	}
}

// namedLog has the name beside the log, so that a sort need not read the log's record.
type namedLog struct {
	name string
	log  *Log
}

// sortLogsByName returns what the tree by name must have. For a million logs, that takes a third of the time of
// as many searches in that tree. It fails if two logs have one name.
func sortLogsByName(s *State) ([]namedLog, error) {
	all := make([]namedLog, 0, s.logs.Len())
	for l := range ascend(s.logs) {
		all = append(all, namedLog{name: l.Name, log: l})
	}
	slices.SortFunc(all, func(a, b namedLog) int { return strings.Compare(a.name, b.name) })
	for i := 1; i < len(all); i++ {
		if all[i-1].name == all[i].name {
			return nil, fmt.Errorf("two logs are named %q", all[i].name)
		}
	}
	return all, nil
}

// LogCount returns the number of logs.
func (s *State) LogCount() int { return s.logs.Len() }

// Attached returns the extent that the log is being written in and the chain
// that holds it: the last one, unless it was detached or its chain is sealed.
func (s *State) Attached(l *Log) (Extent, *Chain, bool) {
	x, ok := l.Last()
	if !ok || x.End != 0 {
		return Extent{}, nil, false
	}
	c, ok := s.Chain(x.Epoch)
	if !ok || c.State == ChainSealed {
		return Extent{}, nil, false
	}
	return x, c, true
}

// Owner returns the open chain that a log is attached to: who writes the log is
// the chain's Node. It is false if there is no such log, and while the log is
// on no open chain.
func (s *State) Owner(id fragment.LogID) (c *Chain, attached bool) {
	l, ok := s.Log(id)
	if !ok {
		return nil, false
	}
	_, c, ok = s.Attached(l)
	if !ok || c.State != ChainOpen {
		return nil, false
	}
	return c, true
}

// LogsOn yields, by id, the logs whose last extent is on the chain and was not
// detached: those that are attached to it, or that its seal has ended. It
// costs nothing for the other logs.
func (s *State) LogsOn(e fragment.Epoch) iter.Seq[*Log] { return LogsOnFrom(s, e, 0) }

func (s *State) node(identity string) (*Node, error) {
	if n, ok := s.Node(identity); ok {
		return n, nil
	}
	return nil, &NotFoundError{What: "node", Key: fmt.Sprintf("%.300q", identity)}
}

func (s *State) chain(e fragment.Epoch) (*Chain, error) {
	if c, ok := s.Chain(e); ok {
		return c, nil
	}
	return nil, &NotFoundError{What: "chain", Key: e.String()}
}

func (s *State) log(id fragment.LogID) (*Log, error) {
	if l, ok := s.Log(id); ok {
		return l, nil
	}
	return nil, &NotFoundError{What: "log", Key: fmt.Sprint(uint64(id)), Deleted: id != 0 && id <= s.highestLog}
}

// live returns a node that is not removed.
func (s *State) live(identity string) (*Node, error) {
	n, err := s.node(identity)
	if err != nil {
		return nil, err
	}
	if n.Removed {
		return nil, &RemovedError{Identity: n.Identity, Name: n.Name}
	}
	return n, nil
}

func (s *State) putChain(c *Chain) {
	if old, replaced := s.chains.ReplaceOrInsert(c); replaced {
		s.sealsDigest -= sealDigest(old)
	}
	s.sealsDigest += sealDigest(c)
	if c.State == ChainSealed {
		s.unsealed.Delete(c)
		return
	}
	s.unsealed.ReplaceOrInsert(c)
}

// putLog puts a log in, or in the place of what it was.
func (s *State) putLog(l *Log) {
	putLogByID(s, l)
	s.names.ReplaceOrInsert(l)
}

// putLogByID is putLog without the tree by name.
func putLogByID(s *State, l *Log) {
	l.pack()
	old, replaced := s.logs.ReplaceOrInsert(l)
	relink(s, old, l)
	recount(s, old, l)
	s.changes.add(l.ID, s.logs.Len())
	if replaced {
		s.release(old)
		old.eachLink(s.forks.Delete)
		s.updateTrashedLogs(old, l)
		s.snapshotMetadataBytes -= old.snapshotMetadataBytes()
		s.logsFootprint.add(old, -1)
	} else {
		s.countCreated(l.Creator, 1)
	}
	s.snapshotMetadataBytes += l.snapshotMetadataBytes()
	s.logsFootprint.add(l, 1)
	if l.FormerID != 0 {
		s.formerIDs.ReplaceOrInsert(l)
	}
	s.hold(l)
	l.eachLink(s.forks.ReplaceOrInsert)
}

func (s *State) dropLog(l *Log) {
	if stored, ok := s.logs.Delete(l); ok {
		s.snapshotMetadataBytes -= stored.snapshotMetadataBytes()
		s.logsFootprint.add(stored, -1)
		relink(s, stored, nil)
		recount(s, stored, nil)
		s.changes.add(l.ID, s.logs.Len())
	}
	s.names.Delete(l)
	s.formerIDs.Delete(l)
	s.countCreated(l.Creator, -1)
	s.release(l)
	l.eachLink(s.forks.Delete)
}

// hold notes what attachments a log has, if that is kept; release takes it back.
func (s *State) hold(l *Log) {
	if s.holders == nil {
		return
	}
	for _, x := range l.AllExtents() {
		s.holders.add(x.Attachment)
	}
}

func (s *State) release(l *Log) {
	if s.holders == nil {
		return
	}
	for _, x := range l.AllExtents() {
		s.holders.remove(x.Attachment)
	}
}
