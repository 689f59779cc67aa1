package decoder

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// checkpoint is what a reader of logs needs of the metadata.
type checkpoint struct {
	highestLog, highestAttachment uint64
	chains                        map[uint64]*chainRecord // by epoch
	logs                          map[uint64]*logRecord   // by id
}

type chainRecord struct {
	retired bool
	durable uint64 // objects up to this one were durable
	sealAt  uint64 // 0: not sealed
	cuts    []cut
}

type cut struct {
	from, to uint64
	key      string // of its index
	size     uint64
	sum      uint32
}

func (c cut) compacted() bool { return strings.HasPrefix(c.key, "packs/") }

type logRecord struct {
	name    string
	trim    uint64
	extents []extent
	fork    *Fork // nil: it is none
	base    Base
}

type extent struct{ epoch, attachment, first, end uint64 }

// loadCheckpoint reads the newest checkpoint or, if that is damaged, the one before. Without
// checkpoints the result is empty, so that every chain, log and attachment is newer than it.
func (b *bucket) loadCheckpoint() (*checkpoint, error) {
	slices.Sort(b.manifests)
	var errs []error
	for _, key := range slices.Backward(b.manifests[max(len(b.manifests)-2, 0):]) {
		var c *checkpoint
		err := attempt(func() { c = b.readCheckpoint(key) })
		if err == nil {
			return c, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", key, err))
	}
	return &checkpoint{}, errors.Join(errs...)
}

func (b *bucket) readCheckpoint(key string) *checkpoint {
	var manifest struct {
		Version            int
		Cluster            string
		Incarnation, Index uint64
		Parts              []struct {
			Size     int
			Checksum uint32
		}
	}
	body, err := b.get(key)
	if err == nil {
		err = json.Unmarshal(body, &manifest)
	}
	must(err == nil, "%v", err)
	name := Job{manifest.Incarnation, manifest.Index}.name()
	must(knownVersion(manifest.Version) && manifest.Cluster == hex.EncodeToString(b.id[:]) && key == "checkpoints/"+name, "the manifest of another checkpoint")
	var snapshot []byte
	for n, p := range manifest.Parts {
		part, err := b.get(fmt.Sprintf("checkpoint-parts/%s-%016x", name, n))
		must(err == nil, "part %d: %v", n, err)
		must(len(part) == p.Size && len(part) <= 8<<20 && crc(part) == p.Checksum, "size or checksum of part %d", n)
		snapshot = append(snapshot, part...)
	}
	all := records(snapshot)
	head := all[0].message
	must(head.number(1) == manifest.Index && head.text(2) == string(b.id[:]) && head.number(3) == manifest.Incarnation, "the head of another checkpoint")
	return newCheckpoint(head, all[1:len(all)-1])
}

// The types of records.
const (
	recordHead = 1 + iota
	recordNode
	recordChain
	recordCut
	recordLog
	recordExtent
	recordEnd
	recordHold
	recordToken
	recordAncestor  = 12
	recordShared    = 13
	recordExtentRun = 14
	recordCutRun    = 15
	recordSnapshot  = 140
	recordValueSpan = 145
	recordTrashItem = 150
	recordMirror    = 160
	recordCommit    = 171

	recordLostObjects = 240
	recordLostEntries = 241
	recordDeletedLog  = 250
)

type record struct {
	kind uint64
	message
}

// records splits a snapshot. The first record is the head, and the last is the end.
func records(snapshot []byte) (all []record) {
	body, sum := snapshot[:len(snapshot)-4], u32(snapshot[len(snapshot)-4:])
	c := &cursor{body}
	magic, version := string(c.take(8)), c.u32()
	must(magic == "wpdmeta\n" && knownVersion(int(version)) && crc(body) == sum, "magic, version or checksum of the snapshot")
	recordMax := 4 << 10
	if version >= 9 {
		recordMax = 5 << 10
	}
	for len(c.b) > 0 {
		raw := c.bytes()
		outer := parseMessage(raw)
		must(len(raw) <= recordMax && len(outer) == 1, "a record of %d bytes and %d fields", len(raw), len(outer))
		for kind := range outer {
			all = append(all, record{kind, outer.nested(kind)})
		}
	}
	last := len(all) - 1
	must(last > 0 && all[0].kind == recordHead && all[last].kind == recordEnd && all[last].number(1) == uint64(last), "head or end of the snapshot")
	return all
}

func newCheckpoint(head message, records []record) *checkpoint {
	c := &checkpoint{
		highestLog: head.number(6), highestAttachment: head.number(7),
		chains: make(map[uint64]*chainRecord), logs: make(map[uint64]*logRecord),
	}
	var chain *chainRecord
	var epoch uint64
	var log *logRecord
	inTrash := false // the logs that follow are copies
	for _, r := range records {
		switch r.kind {
		case recordNode, recordHold, recordAncestor, recordToken, recordSnapshot:
		case recordLostObjects, recordLostEntries:
			must(log == nil && head.number(4) >= 8, "an accepted loss of no chain, or below level 8")
		case recordDeletedLog:
			must(head.number(4) >= 9, "a deleted log below level 9")
		case recordValueSpan:
			must(log != nil && head.number(4) >= 7, "a span of a large value of no log, or below level 7")
		case recordTrashItem:
			must(head.number(4) >= 6, "an item of the trash below level 6")
			inTrash = true
		case recordCommit:
			must(inTrash && head.number(4) >= 7, "a commit of no item of the trash, or below level 7")
		case recordMirror:
			must(log != nil && head.number(4) >= 7, "a mirror's state of no log, or below level 7")
		case recordChain:
			chain = &chainRecord{durable: r.number(8), sealAt: r.number(10), retired: r.number(13) == 1}
			must((r.number(7) == 3) == (chain.sealAt > 0), "state and seal of chain %d", r.number(1))
			epoch = r.number(1)
			c.chains[epoch] = chain
		case recordCut:
			must(chain != nil && r.number(1) == chain.cutEnd(), "a cut from %d", r.number(1))
			ref := r.nested(3)
			chain.cuts = append(chain.cuts, cut{r.number(1), r.number(2), ref.text(1), ref.number(2), uint32(ref.number(3))})
		case recordLog:
			log = &logRecord{name: r.text(2), trim: r.number(7), base: baseRecord(r.nested(110))}
			if !inTrash {
				c.logs[r.number(1)] = log
			}
			if at := r.nested(65).number(1); at > 0 {
				log.fork = &Fork{At: at}
			}
		case recordShared:
			must(log != nil && log.fork != nil, "a shared extent of no fork")
			log.fork.Shared = append(log.fork.Shared, SharedExtent{r.number(1), r.number(2), r.number(3), r.number(4), r.number(5)})
		case recordExtent:
			must(log != nil, "an extent of no log")
			log.extents = append(log.extents, extent{r.number(1), r.number(2), r.number(4), r.number(5)})
		case recordExtentRun:
			must(log != nil && head.number(4) >= 6, "a run of extents of no log, or below level 6")
			log.addRun(&cursor{r.message[1].bytes})
		case recordCutRun:
			must(chain != nil && head.number(4) >= 6, "a run of cuts of no chain, or below level 6")
			chain.addRun(epoch, &cursor{r.message[1].bytes})
		default:
			must(false, "a record of type %d", r.kind)
		}
	}
	return c
}

const runItemsMax = 64

func (l *logRecord) addRun(c *cursor) {
	irregular := c.uvarint()
	var x extent
	for i := 0; i == 0 || len(c.b) > 0; i++ {
		must(i < runItemsMax, "too many extents in a run")
		x.epoch += uint64(c.zigzag())
		x.attachment += c.uvarint()
		entries := c.uvarint()
		x.first = x.end
		if irregular>>i&1 == 1 {
			c.uvarint() // leads to the attachment before it
			x.first += c.uvarint()
		}
		x.end = x.first + entries
		l.extents = append(l.extents, x)
	}
}

func (r *chainRecord) addRun(epoch uint64, c *cursor) {
	for i := 0; i == 0 || len(c.b) > 0; i++ {
		must(i < runItemsMax, "too many cuts in a run")
		x := cut{from: r.cutEnd()}
		x.to = x.from + c.uvarint()
		x.size = c.uvarint()
		x.sum = c.u32()
		x.key = fmt.Sprintf("index/%016x/%016x-%016x-%08x", epoch, x.from, x.to, x.sum)
		if incarnation := c.uvarint(); incarnation != 0 {
			x.key = fmt.Sprintf("packs/%016x/%s-index-a", epoch, Job{incarnation, c.uvarint()}.name())
		}
		r.cuts = append(r.cuts, x)
	}
}

// cutEnd is the first object that no cut covers.
func (c *chainRecord) cutEnd() uint64 {
	if len(c.cuts) == 0 {
		return 1
	}
	return c.cuts[len(c.cuts)-1].to
}

// message is a protobuf message without repeated fields, by field number.
type message map[uint64]field

type field struct {
	number uint64
	bytes  []byte
}

func parseMessage(b []byte) message {
	m := make(message)
	for c := (&cursor{b}); len(c.b) > 0; {
		switch tag := c.uvarint(); tag & 7 {
		case 0:
			m[tag>>3] = field{number: c.uvarint()}
		case 2:
			m[tag>>3] = field{bytes: c.bytes()}
		default:
			must(false, "wire type %d of field %d", tag&7, tag>>3)
		}
	}
	return m
}

func (m message) number(n uint64) uint64  { return m[n].number }
func (m message) text(n uint64) string    { return string(m[n].bytes) }
func (m message) nested(n uint64) message { return parseMessage(m[n].bytes) }

// knownVersion reports whether this reader knows a version of checkpoints and snapshots.
func knownVersion(v int) bool { return v == 1 || 4 <= v && v <= 9 }
