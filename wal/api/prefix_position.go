package api

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// PrefixPoint divides the objects of all chains into those before it and the rest. The zero PrefixPoint lies before all objects.
// Its size grows with the unsealed chains, and not with the logs.
type PrefixPoint struct {
	// Epoch is the highest chain that it knows. Those up to it lie wholly before the point, unless Open lists them.
	Epoch fragment.Epoch
	Open  []ChainEnd // by epoch
	// Log is the highest log that it knows. The entries that a later log shares as a fork lie after the point.
	Log fragment.LogID
	// Base says that a base with this id or a lower one has only entries from before the point.
	Base fragment.LogID
	// History tells apart two histories of the cluster that have the same epochs. It has at most 40 bits.
	// It is 0 in a point from below LevelExactPositions.
	History uint64
	// Deleted counts the recorded deletions of logs before the point.
	Deleted uint64
}

// Exact reports whether compaction keeps the origins of the entries after the point, and the metadata the later deletions.
func (p PrefixPoint) Exact() bool { return p.History != 0 }

// ChainEnd says that the objects of a chain below N lie before a PrefixPoint.
type ChainEnd struct {
	Epoch fragment.Epoch
	N     uint64
}

// Next returns the first object of a chain that does not lie before the point, or false if all of them do.
func (p PrefixPoint) Next(e fragment.Epoch) (n uint64, ok bool) {
	if e > p.Epoch {
		return 1, true
	}
	i := slices.IndexFunc(p.Open, func(c ChainEnd) bool { return c.Epoch == e })
	if i < 0 {
		return 0, false
	}
	return p.Open[i].N, true
}

// PrefixPosition says which entries a reader has. A read goes in rounds from one PrefixPoint to the next, and each round returns
// the logs in the order of their ids.
type PrefixPosition struct {
	From PrefixPoint // the reader has the entries before it
	// Inside a round, the reader also has the entries before To of the logs below Log, and those of Log below LSN.
	// Between rounds, these fields are zero.
	To  PrefixPoint
	Log fragment.LogID
	LogProgress

	// Next has the reader's next LSN in the logs where the points do not tell it. Most are held back by an open transaction.
	// A position that would list more than PrefixNextMax is encoded as Inexact.
	Next map[fragment.LogID]fragment.LSN
	// Inexact says that Next is missing, and that the reader may have entries after the points.
	Inexact bool
	// FirstPass says that the read began at PrefixEarliest, and has never caught up.
	FirstPass bool

	// Passed has, for at most PrefixPassedMax logs that are compacted by key, an LSN up to which the reader needs no
	// tombstone. From cannot tell that once the entries are in a base.
	Passed map[fragment.LogID]fragment.LSN
}

// LogProgress is how far a round is in its current log.
type LogProgress struct {
	LSN fragment.LSN // 0: the round has not begun it
	// NeededFrom is that of Deletions, so that a rebuild in pages is not warned of old tombstones.
	NeededFrom fragment.LSN
	Repeats    bool // the reader may have the entries from LSN on
	Search     MarkerSearch
}

// MarkerSearch is the progress of a search for the transactions that an Inexact position had held back.
type MarkerSearch struct {
	Next  fragment.LSN // to look at; 0: there is no search
	Start fragment.LSN // of the oldest transaction so far
}

const (
	// PrefixNextMax keeps a position below about 6 kB.
	PrefixNextMax = 1024
	// PrefixPassedMax keeps a position below about 1 kB.
	PrefixPassedMax = 128
	// LevelExactPositions is the feature level from which compaction keeps the origins of entries, and from which all
	// nodes decode the positions that rest on them.
	LevelExactPositions = 9
)

// PrefixScope is what a position belongs to.
type PrefixScope struct {
	Cluster     fragment.ClusterID
	Incarnation uint64
	Prefix      string
	// Level is the cluster's feature level. Below LevelExactPositions, Encode keeps only what every node decodes.
	Level uint64
}

const (
	// inexactVersion has only the points without History and Deleted, the log, its LSN and NeededFrom.
	inexactVersion = 1
	exactVersion   = 2
	// positionCharsMax is far above what the largest cluster needs.
	positionCharsMax = 64 << 10
	checksumBytes    = 4
)

// ids returns the short forms in which a position names its scope.
func (s PrefixScope) ids() (cluster, prefix uint64) {
	digest := sha256.Sum256([]byte(s.Prefix))
	return uint64(fragment.Checksum(s.Cluster[:])), binary.BigEndian.Uint64(digest[:]) >> 8
}

// Encode returns a position as text. Users store that, so every later release must decode it.
func (s PrefixScope) Encode(p PrefixPosition) string {
	cluster, prefix := s.ids()
	version := uint64(exactVersion)
	if s.Level < LevelExactPositions {
		version = inexactVersion
	}
	b := appendNumbers(make([]byte, 0, 64), version, cluster, s.Incarnation, prefix)
	if version == exactVersion {
		if p.Inexact || len(p.Next) > PrefixNextMax {
			p.Inexact, p.Next = true, nil
		}
		b = appendNumbers(b, flag(p.Inexact, flagInexact)|flag(p.FirstPass, flagFirstPass)|flag(p.Repeats, flagRepeats))
		b = appendLSNs(b, p.Next)
		b = appendLSNs(b, p.Passed)
	}
	b = appendPoint(b, p.From, version)
	if p.Log != 0 {
		b = appendPoint(b, p.To, version)
		b = appendNumbers(b, uint64(p.Log), uint64(p.LSN), uint64(p.NeededFrom))
	}
	if p.Log != 0 && version == exactVersion {
		b = appendNumbers(b, uint64(p.Search.Next), uint64(p.Search.Start))
	}
	b = binary.LittleEndian.AppendUint32(b, fragment.Checksum(b))
	return base64.RawURLEncoding.EncodeToString(b)
}

const (
	flagInexact = 1 << iota
	flagFirstPass
	flagRepeats
	flagsEnd
)

func flag(set bool, bit uint64) uint64 {
	if set {
		return bit
	}
	return 0
}

func appendLSNs(b []byte, lsns map[fragment.LogID]fragment.LSN) []byte {
	b = appendNumbers(b, uint64(len(lsns)))
	var previous fragment.LogID
	for _, log := range slices.Sorted(maps.Keys(lsns)) {
		b = appendNumbers(b, uint64(log-previous), uint64(lsns[log]))
		previous = log
	}
	return b
}

func appendPoint(b []byte, p PrefixPoint, version uint64) []byte {
	if version == exactVersion {
		b = appendNumbers(b, p.History, p.Deleted)
	}
	b = appendNumbers(b, uint64(p.Epoch), uint64(p.Log), uint64(p.Base), uint64(len(p.Open)))
	var previous fragment.Epoch
	for _, c := range p.Open {
		b = appendNumbers(b, uint64(c.Epoch-previous), c.N)
		previous = c.Epoch
	}
	return b
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// Decode is the inverse of Encode. Errors: ErrInvalid, also for a position of another scope.
func (s PrefixScope) Decode(text string) (PrefixPosition, error) {
	d := newPositionDecoder(text)
	version := d.number()
	if !d.failed && version != inexactVersion && version != exactVersion {
		return PrefixPosition{}, fmt.Errorf("%w: the position has version %d, which this node does not know; upgrade the node", ErrInvalid, version)
	}
	cluster := d.number()
	incarnation := d.number()
	prefix := d.number()
	p := d.position(version)
	ownCluster, ownPrefix := s.ids()
	switch {
	case d.failed:
		return PrefixPosition{}, fmt.Errorf("%w: %.80q is not a position; give %s, %s, or the whole position that a read of this prefix has returned",
			ErrInvalid, text, PrefixEarliest, PrefixTail)
	case cluster != ownCluster:
		return PrefixPosition{}, fmt.Errorf("%w: the position is from another cluster; connect to that one, or start over from %s", ErrInvalid, PrefixEarliest)
	case prefix != ownPrefix:
		return PrefixPosition{}, fmt.Errorf("%w: the position is from a read of another prefix than %q; give that prefix, or start over from %s",
			ErrInvalid, s.Prefix, PrefixEarliest)
	case incarnation != s.Incarnation:
		return PrefixPosition{}, fmt.Errorf("%w: the position is from another incarnation of the cluster: a recovery may have taken entries from the logs "+
			"and given their LSNs out again; drop what you have built from the entries, and start over from %s", ErrInvalid, PrefixEarliest)
	}
	return p, nil
}

// positionDecoder reads zeros once it has failed.
type positionDecoder struct {
	rest   []byte
	failed bool
}

// newPositionDecoder returns one that has failed already unless the text has its checksum.
func newPositionDecoder(text string) *positionDecoder {
	if len(text) > positionCharsMax {
		return &positionDecoder{failed: true}
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	end := len(b) - checksumBytes
	if err != nil || end < 0 || binary.LittleEndian.Uint32(b[end:]) != fragment.Checksum(b[:end]) {
		return &positionDecoder{failed: true}
	}
	return &positionDecoder{rest: b[:end]}
}

func (d *positionDecoder) require(ok bool) {
	if !ok {
		d.failed = true
		d.rest = nil
	}
}

func (d *positionDecoder) number() uint64 {
	n, length := binary.Uvarint(d.rest)
	d.require(length > 0)
	if d.failed {
		return 0
	}
	d.rest = d.rest[length:]
	return n
}

func (d *positionDecoder) position(version uint64) (p PrefixPosition) {
	if version == exactVersion {
		flags := d.number()
		d.require(flags < flagsEnd)
		p.Inexact = flags&flagInexact != 0
		p.FirstPass = flags&flagFirstPass != 0
		p.Repeats = flags&flagRepeats != 0
		p.Next = d.lsns()
		p.Passed = d.lsns()
	}
	p.From = d.point(version)
	if len(d.rest) > 0 {
		p.To = d.point(version)
		p.Log = fragment.LogID(d.number())
		p.LSN = fragment.LSN(d.number())
		p.NeededFrom = fragment.LSN(d.number())
		if version == exactVersion {
			p.Search = MarkerSearch{Next: fragment.LSN(d.number()), Start: fragment.LSN(d.number())}
		}
		d.require(p.Log != 0 && len(d.rest) == 0)
	}
	if version == inexactVersion {
		p.Inexact = true
		p.FirstPass = p.From.Epoch == 0
		p.Repeats = p.LSN != 0
	}
	return p
}

// lsns returns nil for none.
func (d *positionDecoder) lsns() (lsns map[fragment.LogID]fragment.LSN) {
	var previous fragment.LogID
	for left := d.number(); left > 0 && !d.failed; left-- {
		if lsns == nil {
			lsns = make(map[fragment.LogID]fragment.LSN)
		}
		log := previous + fragment.LogID(d.number())
		lsns[log] = fragment.LSN(d.number())
		d.require(previous < log)
		previous = log
	}
	return lsns
}

func (d *positionDecoder) point(version uint64) (p PrefixPoint) {
	if version == exactVersion {
		p.History = d.number()
		p.Deleted = d.number()
	}
	p.Epoch = fragment.Epoch(d.number())
	p.Log = fragment.LogID(d.number())
	p.Base = fragment.LogID(d.number())
	var previous fragment.Epoch
	for left := d.number(); left > 0 && !d.failed; left-- {
		c := ChainEnd{Epoch: previous + fragment.Epoch(d.number())}
		c.N = d.number()
		d.require(previous < c.Epoch && c.Epoch <= p.Epoch && c.N > 0)
		p.Open = append(p.Open, c)
		previous = c.Epoch
	}
	return p
}
