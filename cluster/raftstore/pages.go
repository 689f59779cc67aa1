package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math"
	"os"
	"slices"

	"github.com/hashicorp/go-hclog"
	"go.etcd.io/bbolt"

	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// The parts of bbolt's file format, version 2, that say where things are. bbolt does not export them.
const (
	pageHeaderSize   = 16 // id (8 bytes), type (2), count of elements (2), count of further pages (4)
	elementSize      = 16 // of a branch: offset (4), key size (4), child (8); of a leaf: flags, offset, key size, value size (4 each)
	bucketHeaderSize = 16 // root page (8), sequence (8)
	pageIDSize       = 8
	metaPages        = 2

	branchPage   = 0x01
	leafPage     = 0x02
	freelistPage = 0x10

	bucketFlag   = 0x01           // of a leaf's element
	longFreelist = math.MaxUint16 // as a count: the real one precedes the ids
	noFreelist   = math.MaxUint64 // as a page id: bbolt takes all unreachable pages as free
)

// hostOrder is the byte order of bbolt's files.
var hostOrder = binary.NativeEndian

// errInconsistent means that the pages of a bbolt file do not fit together.
var errInconsistent = errors.New("inconsistent pages")

func inconsistent(id uint64, problem string) error {
	return fmt.Errorf("%w: page %d %s", errInconsistent, id, problem)
}

// checkPages checks that each page of a bbolt file is either free or in one place of a sorted,
// balanced tree. It reads each page at most once, and writes nothing.
//
// bbolt trusts its pages. It follows a cycle until memory runs out, which no recover can catch,
// and so does its own Tx.Check. It also overwrites a page that is both free and in use.
func checkPages(name string, logger hclog.Logger) (err error) {
	if info, err := os.Stat(name); err != nil || info.Size() == 0 { // bbolt initializes an empty file
		return err
	}
	// A read-only open reads only the meta pages. Its lock keeps a writer from changing the others.
	var file *os.File
	db, err := bbolt.Open(name, 0, &bbolt.Options{
		ReadOnly: true,
		Timeout:  boltLockTimeout,
		OpenFile: func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
			file, err = os.OpenFile(name, flag, mode)
			return file, err
		},
	})
	if err != nil {
		return err
	}
	// bbolt only closes a read-only file, so a child process that is just starting would keep the lock.
	defer func() { err = errors.Join(err, localdisk.Unlock(file), db.Close()) }()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	w := pageWalk{file: file, pageSize: uint64(db.Info().PageSize)}
	if err := w.checkFile(uint64(info.Size())); err != nil {
		return err
	}
	// A torn write leaves this too, and then nothing acknowledged is lost. The file does not tell which it was.
	// Package raftlog lowers each level by one, so this is a warning in the node's log.
	if w.lostMeta {
		logger.Error("one of the two meta pages of raft.db is damaged, so a single node may have lost its last change "+
			`of the metadata: see "Damaged Raft files" in docs/operations/troubleshooting.md`, "file", name)
	}
	return nil
}

// pageWalk visits the pages of a bbolt file.
type pageWalk struct {
	file     io.ReaderAt
	pageSize uint64
	claimed  []bool // by page id: the page was found in a tree or in the freelist
	lostMeta bool   // a meta page has a wrong checksum
	spare    page   // a buffer that the next read may take
}

func (w *pageWalk) checkFile(size uint64) error {
	meta, err := w.currentMeta()
	if err != nil {
		return err
	}
	if meta.Pages > size/w.pageSize {
		return inconsistent(meta.Pages-1, "lies beyond the end of the file")
	}
	w.claimed = make([]bool, meta.Pages)
	if err := w.claim(0, metaPages); err != nil {
		return err
	}
	if _, err := w.checkTree(meta.Root, nil, nil); err != nil {
		return err
	}
	if meta.Freelist == noFreelist {
		return nil
	}
	if err := w.checkFreelist(meta.Freelist); err != nil {
		return err
	}
	if id := slices.Index(w.claimed, false); id >= 0 { // it may hold the end of the log
		return inconsistent(uint64(id), "is neither in use nor free")
	}
	return nil
}

// boltMeta follows the header of a meta page.
type boltMeta struct {
	_        [16]byte // magic number, version, page size, flags
	Root     uint64
	_        uint64 // the root bucket's sequence
	Freelist uint64
	Pages    uint64
	Txid     uint64
	Checksum uint64 // FNV-1a of the other fields
}

// currentMeta returns the meta page that bbolt will use: the newest with a correct checksum.
func (w *pageWalk) currentMeta() (*boltMeta, error) {
	var current *boltMeta
	for id := range uint64(metaPages) {
		meta := new(boltMeta)
		b := make([]byte, binary.Size(meta))
		if _, err := w.file.ReadAt(b, int64(id*w.pageSize+pageHeaderSize)); err != nil {
			return nil, err
		}
		if _, err := binary.Decode(b, hostOrder, meta); err != nil {
			return nil, err
		}
		sum := fnv.New64a()
		sum.Write(b[:len(b)-8])
		if sum.Sum64() != meta.Checksum {
			w.lostMeta = true
		} else if current == nil || meta.Txid > current.Txid {
			current = meta
		}
	}
	if current == nil {
		return nil, inconsistent(0, "and page 1 are no meta pages")
	}
	return current, nil
}

// claim marks count pages from first on. It fails for a page that is marked already, which bounds the walk.
func (w *pageWalk) claim(first, count uint64) error {
	for i := range count {
		id := first + i
		if id >= uint64(len(w.claimed)) {
			return inconsistent(id, "does not exist")
		}
		if w.claimed[id] {
			return inconsistent(id, "is used twice")
		}
		w.claimed[id] = true
	}
	return nil
}

// page is a page with its further pages, or the page inside the value of a small bucket.
type page []byte

func (p page) id() uint64       { return hostOrder.Uint64(p) }
func (p page) kind() uint16     { return hostOrder.Uint16(p[8:]) }
func (p page) count() uint64    { return uint64(hostOrder.Uint16(p[10:])) }
func (p page) overflow() uint64 { return uint64(hostOrder.Uint32(p[12:])) }

// read claims and returns a page.
func (w *pageWalk) read(id uint64) (page, error) {
	if err := w.claim(id, 1); err != nil {
		return nil, err
	}
	p := append(w.spare[:0], make(page, w.pageSize)...)
	w.spare = nil
	if _, err := w.file.ReadAt(p, int64(id*w.pageSize)); err != nil {
		return nil, err
	}
	if p.id() != id {
		return nil, inconsistent(id, fmt.Sprintf("says that it is page %d", p.id()))
	}
	if err := w.claim(id+1, p.overflow()); err != nil {
		return nil, err
	}
	p = append(p, make(page, p.overflow()*w.pageSize)...)
	_, err := w.file.ReadAt(p[w.pageSize:], int64((id+1)*w.pageSize))
	return p, err
}

// element is a key with its child in a branch, or with its value in a leaf.
type element struct {
	key, value []byte
	child      uint64
	isBucket   bool
}

// elements returns the elements of a branch or leaf. It reports false unless they are as bbolt
// writes them: sorted, and with their keys and values one after another inside the page.
func (p page) elements() (all []element, ok bool) {
	next := pageHeaderSize + p.count()*elementSize // where the next key must begin
	if next > uint64(len(p)) {
		return nil, false
	}
	all = make([]element, p.count())
	for i := range all {
		e := &all[i]
		at := pageHeaderSize + uint64(i)*elementSize
		field := func(n uint64) uint64 { return uint64(hostOrder.Uint32(p[at+4*n:])) }
		var offset, keySize, valueSize uint64
		if p.kind() == branchPage {
			offset = field(0)
			keySize = field(1)
			e.child = hostOrder.Uint64(p[at+8:])
		} else {
			e.isBucket = field(0)&bucketFlag != 0
			offset = field(1)
			keySize = field(2)
			valueSize = field(3)
		}
		if at+offset != next || keySize == 0 || next+keySize+valueSize > uint64(len(p)) {
			return nil, false
		}
		e.key = p[next:][:keySize]
		e.value = p[next+keySize:][:valueSize]
		next += keySize + valueSize
		if i > 0 && bytes.Compare(all[i-1].key, e.key) >= 0 {
			return nil, false
		}
	}
	return all, true
}

// checkTree checks the tree below a page, and returns its height. Its keys must begin with
// first, because bbolt finds a page in its parent by that key, and be less than limit. Either may be nil.
func (w *pageWalk) checkTree(id uint64, first, limit []byte) (height int, err error) {
	p, err := w.read(id)
	if err != nil {
		return 0, err
	}
	defer func() { w.spare = p }()
	if p.kind() != branchPage && p.kind() != leafPage {
		return 0, inconsistent(id, "is neither a branch nor a leaf")
	}
	elements, ok := p.elements()
	mayBeEmpty := first == nil && p.kind() == leafPage
	if !ok || len(elements) == 0 && !mayBeEmpty {
		return 0, inconsistent(id, "has malformed elements")
	}
	wrongStart := first != nil && !bytes.Equal(elements[0].key, first)
	wrongEnd := limit != nil && bytes.Compare(elements[len(elements)-1].key, limit) >= 0
	if wrongStart || wrongEnd {
		return 0, inconsistent(id, "has other keys than its parent says")
	}
	if p.kind() == leafPage {
		return 1, w.checkBuckets(id, elements)
	}
	for i, e := range elements {
		childLimit := limit
		if i+1 < len(elements) {
			childLimit = elements[i+1].key
		}
		below, err := w.checkTree(e.child, e.key, childLimit)
		if err != nil {
			return 0, err
		}
		if i > 0 && below+1 != height {
			return 0, inconsistent(id, "has children of different heights")
		}
		height = below + 1
	}
	return height, nil
}

// checkBuckets checks the buckets among the elements of a leaf.
func (w *pageWalk) checkBuckets(id uint64, elements []element) error {
	for _, e := range elements {
		if !e.isBucket {
			continue
		}
		if len(e.value) < bucketHeaderSize {
			return inconsistent(id, "has a malformed bucket")
		}
		if root := hostOrder.Uint64(e.value); root != 0 {
			if _, err := w.checkTree(root, nil, nil); err != nil {
				return err
			}
		} else if !page(e.value[bucketHeaderSize:]).isInlineLeaf() {
			return inconsistent(id, "has a malformed bucket")
		}
	}
	return nil
}

// isInlineLeaf reports whether p can be the content of a bucket that has no pages of its own.
func (p page) isInlineLeaf() bool {
	if len(p) < pageHeaderSize || p.id() != 0 || p.kind() != leafPage {
		return false
	}
	elements, ok := p.elements()
	return ok && !slices.ContainsFunc(elements, func(e element) bool { return e.isBucket })
}

// checkFreelist claims the freelist's own pages and those that it lists.
func (w *pageWalk) checkFreelist(id uint64) error {
	p, err := w.read(id)
	if err != nil {
		return err
	}
	count := p.count()
	ids := p[pageHeaderSize:]
	if count == longFreelist {
		count = hostOrder.Uint64(ids)
		ids = ids[pageIDSize:]
	}
	if p.kind() != freelistPage || count > uint64(len(ids))/pageIDSize {
		return inconsistent(id, "is no freelist")
	}
	for i := range count {
		if err := w.claim(hostOrder.Uint64(ids[i*pageIDSize:]), 1); err != nil {
			return err
		}
	}
	return nil
}
