package checked

import (
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// Class is what a key is for.
type Class int

// The classes of keys.
const (
	Other          Class = iota // no object belongs here as far as this package knows
	ChainObject                 // an opening, a fragment, a gap or a seal
	Pack                        // a pack of a compaction
	Index                       // the index, or its root, of a cut that is not compacted, or of a seal
	CompactedIndex              // either copy of the index, or its root, of a compacted cut
	IndexPart                   // either copy of a part of an index

	// The rest are JSON records.

	Cluster     // cluster.json
	Boot        // nodes/<identity>/<boot>
	Incarnation // incarnations/<n>
	ClusterKey  // cluster-keys/<id>
)

// IsRecord reports whether the objects of the class are JSON records.
func (c Class) IsRecord() bool { return c >= Cluster }

// Name is a parsed key. It says what the object under the key must be.
type Name struct {
	Key     string
	Class   Class
	Cluster fragment.ClusterID // zero: any
	// Kinds, if not nil, allows fewer kinds than the key does. A caller sets it if it knows more, for example that a
	// chain has its seal here.
	Kinds []fragment.Kind

	Epoch fragment.Epoch    // of all but records
	ID    fragment.ObjectID // of a ChainObject or a Pack; a CompactedIndex has only the job
	// From and To are the objects [From, To) that an Index covers. The key of a CompactedIndex does not have them, so they
	// are checked only if the caller sets them.
	From, To uint64
	Sum      uint32 // of an Index: the checksum of its bytes
	Part     PartID // of an IndexPart

	Identity string // of a Boot
	Number   uint64 // of a Boot or an Incarnation
}

// At returns the name of a chain's object or pack. cluster may be zero.
func At(cluster fragment.ClusterID, e fragment.Epoch, id fragment.ObjectID) Name {
	n := Name{Key: id.Key(e), Class: Pack, Cluster: cluster, Epoch: e, ID: id}
	if id.Job.IsZero() {
		n.Class = ChainObject
	}
	return n
}

// Parse returns the name of the object under any key of a cluster's bucket. cluster may be zero.
func Parse(cluster fragment.ClusterID, key string) Name {
	n := parse(key)
	n.Key = key
	n.Cluster = cluster
	return n
}

func parse(key string) Name {
	if e, n, err := fragment.ParseChainKey(key); err == nil {
		return Name{Class: ChainObject, Epoch: e, ID: fragment.ObjectID{N: n}}
	}
	if e, id, err := fragment.ParsePackKey(key); err == nil {
		if id.N == 0 {
			return Name{Class: CompactedIndex, Epoch: e, ID: id}
		}
		return Name{Class: Pack, Epoch: e, ID: id}
	}
	if e, from, to, sum, err := fragment.ParseIndexKey(key); err == nil && from <= to {
		return Name{Class: Index, Epoch: e, From: from, To: to, Sum: sum}
	}
	if e, id, ok := ParsePartKey(key); ok {
		return Name{Class: IndexPart, Epoch: e, Part: id}
	}
	if identity, boot, err := fragment.ParseBootKey(key); err == nil {
		return Name{Class: Boot, Identity: identity, Number: boot}
	}
	if n, err := fragment.ParseIncarnationKey(key); err == nil {
		return Name{Class: Incarnation, Number: n}
	}
	switch {
	case key == fragment.ClusterKey:
		return Name{Class: Cluster}
	case strings.HasPrefix(key, keys.InUsePrefix):
		return Name{Class: ClusterKey}
	}
	return Name{Class: Other}
}

// CheckHead returns a *MisplacedError unless an object with this head belongs under the key.
func (n Name) CheckHead(h fragment.Head) error {
	isIndex := h.Kind == fragment.KindIndex || h.Kind == fragment.KindRoot
	isPack := h.Kind == fragment.KindPack
	samePlace := false
	switch n.Class {
	case ChainObject:
		samePlace = !isIndex && !isPack && h.N == n.ID.N
	case Pack:
		samePlace = isPack && h.Job() == n.ID.Job && h.N == n.ID.N
	case Index:
		samePlace = isIndex && h.N == n.To
	case CompactedIndex:
		samePlace = isIndex && (n.To == 0 || h.N == n.To)
	}
	sameChain := h.Epoch == n.Epoch && (n.Cluster.IsZero() || h.Cluster == n.Cluster)
	allowedKind := n.Kinds == nil || slices.Contains(n.Kinds, h.Kind)
	if samePlace && sameChain && allowedKind {
		return nil
	}
	return n.Misplaced(h)
}

// Misplaced returns the error for an object with this head that does not belong under the key.
func (n Name) Misplaced(h fragment.Head) error {
	return &MisplacedError{Object: n.Key, Kind: h.Kind, Epoch: h.Epoch, N: h.N, Cluster: h.Cluster}
}
