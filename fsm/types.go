package fsm

import (
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Cluster says which cluster the metadata belongs to. All zero before
// InitCluster.
type Cluster struct {
	ID          fragment.ClusterID
	Incarnation uint64 // counts restores and recoveries; the first is 1
	Feature     uint64 // commands above this level are not proposed yet
}

// Node is a member as the metadata knows it.
type Node struct {
	Identity string // name plus a random part made with the data directory
	Name     string // as configured; no two nodes that are not removed have one
	Boot     uint64 // the latest; chains of earlier ones are not open
	Nonce    fragment.Nonce

	// Addresses that it advertises, each as host:port, empty where it does
	// not listen: for clients and peers, for who runs it, for raft, for
	// gossip.
	GRPC, HTTP, Raft, Gossip string

	Zone    string // where it runs, as configured; may be empty
	Version string // of its binary, for people; may be empty
	Feature uint64 // highest feature level that its binary knows, at least 1
	Removed bool   // for ever: it registers no boot and is granted no chain

	Broker uint32 // its number for Kafka clients, from 1; 0: it never served any
	Kafka  string // where this boot serves them; empty: nowhere
	// KafkaListeners are the advertised addresses of this boot's named listeners, as NAME=HOST:PORT
	// with commas between several. They need feature level 6.
	KafkaListeners string
}

// ChainState is how far a chain is on its way. It only moves forward.
type ChainState uint32

// The states of a chain.
const (
	ChainOpen    ChainState = 1 // its writer may cut, and logs may be attached
	ChainSealing ChainState = 2 // its sealer is looking for its end; never undone
	ChainSealed  ChainState = 3 // its end is known
)

func (s ChainState) String() string {
	switch s {
	case ChainOpen:
		return "open"
	case ChainSealing:
		return "sealing"
	case ChainSealed:
		return "sealed"
	}
	return fmt.Sprintf("state %d", uint32(s))
}

// ChainKind says how a chain's fragments are made durable.
type ChainKind uint32

// KindObjects is a chain of which each fragment is one object of the bucket.
const KindObjects ChainKind = 1

// KindJournal is a chain whose entries are acknowledged from journals, and reach the bucket
// later as the same objects. It needs feature level 3.
const KindJournal ChainKind = 2

// Chain is one lease grant and what became of it.
type Chain struct {
	Epoch       fragment.Epoch
	Node        string // identity of the writer
	Boot        uint64 // the life of the writer that it was granted to
	Incarnation uint64 // of the cluster when it was granted
	// Nonce is that of the boot that it was granted to. It is zero if the grant came before LevelChainNonce, or if a recovery
	// has adopted the chain.
	Nonce       fragment.Nonce
	Window      uint32 // W: fragments in flight at most
	Kind        ChainKind
	Log         fragment.LogID // the only log that may be attached; 0 = any may
	State       ChainState
	DurableHint uint64 // highest fragment that was heard to be durable; 0 = none
	// Sealer is the identity of the node asked to seal it. Empty while it is
	// open, and after the removal of its node or its sealer, until BeginSeal
	// names a sealer.
	Sealer string
	Cuts   []fragment.Cut // [From, To) each, the first from 1, without a gap between them
	Seal   Seal           // zero unless Sealed
	// Retired says that no log has an extent on the chain any more. It is sealed, has
	// no cuts and no seal index, and all its objects but opening, gaps and seal are garbage.
	Retired bool
	// CutsDone is the last Collection.CutsRequested that the chain's writer has served.
	CutsDone   uint64
	Compaction Compaction
	// Journals are the identities of the nodes that keep the journals of a KindJournal chain,
	// the writer first. They never change, and are dropped when the chain is sealed.
	Journals []string
	// JournalBuckets stand in place of Journals if buckets keep the journals, and are dropped likewise.
	// JournalNonce is then the nonce of the writer's boot, which is part of the keys there.
	JournalBuckets []fragment.JournalBucket
	JournalNonce   fragment.Nonce
	// LossAccepted says that an operator lets the chain be sealed without enough journals.
	LossAccepted bool

	accepted acceptedLoss // of objects and entries in the bucket; see NewAcceptLoss
}

// Seal says that the fragments below At are all that counts of a chain.
type Seal struct {
	At    uint64
	Index fragment.IndexRef
}

// Log is a named sequence of entries.
type Log struct {
	ID            fragment.LogID
	Name          string
	Config        LogConfig
	ConfigVersion uint64 // counts changes of Config; the first is 1
	Generation    fragment.Generation
	Term64        uint64 // 0 unless its term is too high for Generation; see Term
	Released      bool   // Generation is no exclusive writer's: ordinary writers share it
	// Attachment is that of the last extent, until that is detached: then 0.
	// A seal of the extent's chain does not clear it: ask State.Attached.
	Attachment fragment.Attachment
	// Extents meet end to start. Those wholly below First are dropped, and so
	// are empty ones, but the last two stay in any case: where the log's
	// producers stand is held by the chain of the last one or, if that is
	// blank (its writer stopped before anything of the log was durable
	// there), by the chain of the one before. A blank one never becomes the
	// one before: the next attach says so and replaces it.
	//
	// In a State, these are only the last two: see AllExtents.
	Extents []Extent
	First   fragment.LSN // the first LSN left in the extents; starts at 1
	Created fragment.Micros
	Holds   []api.Hold      // by name; Start is never above the From of any
	Expired fragment.Micros // when retention last trimmed the log; 0: never
	Creator string          // name of the token that created it; empty: none did
	// Fork is nil unless the log is one. Then Extents begin at Fork.At or later.
	Fork *fragment.Fork
	// Import is nil unless the log was created as importing, or is a fork of such a log. Only then can it have sparse batches.
	Import   *fragment.Import
	Importer uint64 // the generation of its importer; 0: it has none
	// Mirror is nil unless the log is partition 0 of a copy, and a mirror has stored its state. A promotion keeps it.
	Mirror *MirrorState
	// Base is nil unless the log has a cleaned part. That lies between Start and First.
	Base *fragment.Base
	// Snapshots are ordered by Next, and none needs an entry below Start.
	Snapshots []LogSnapshot
	// ValueSpans has the closed spans by LSN, and then the open ones.
	ValueSpans []ValueSpan
	// FormerID is 0, unless the log is partition 0 and was restored under its name after a deletion. Then it is
	// the id that the log had at first.
	FormerID fragment.LogID
	// InheritedFrom is 0, unless the log is a fork that a trim has taken inherited entries from. Then it is where those
	// began. No index tells the reader of a prefix that it has missed them.
	InheritedFrom fragment.LSN

	recoveredEnds []recoveredEnd // oldest first; see State.EndAfter
	packed        extentRuns     // the extents before Extents
}

// Last returns the extent that the log grows in, or grew in last.
func (l *Log) Last() (Extent, bool) {
	if len(l.Extents) == 0 {
		return Extent{}, false
	}
	return l.Extents[len(l.Extents)-1], true
}

// Extent is the range [First, End) of a log's LSNs that one chain holds.
type Extent struct {
	Epoch      fragment.Epoch
	Attachment fragment.Attachment
	Previous   fragment.Attachment // of the extent that it was attached after, 0 = none
	First      fragment.LSN
	// End is 0 where the metadata does not know it: the log is attached, or
	// its chain's seal index tells.
	End fragment.LSN
}
