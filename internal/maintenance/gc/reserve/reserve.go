// Package reserve lets a bucket on a full disk free itself.
//
// Collection must write before it may delete: a cut, an index and two checkpoints. So each node
// holds some of the disk in a file, and gives parts of it up for those objects.
// Space that becomes free fills the reserve again before any entries are written.
//
// A store with a quota has no reserve. Its free space is not known, and a deletion may count late
// or, with versioning, never. There the package only tells that the quota is reached.
package reserve

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

// Config is what a Store works with.
type Config struct {
	// Awaited reports whether collection waits for fragment n of a chain.
	Awaited func(e fragment.Epoch, n uint64) bool
	// HoldsBase reports whether a chain holds only the output of a cleaning.
	HoldsBase func(fragment.Epoch) bool
	// IsOpen reports whether a chain has a writer, and so no sealer.
	IsOpen func(fragment.Epoch) bool
	// Yields returns how many bytes a chain's fragments must leave for acknowledged entries that are not uploaded yet.
	Yields func(fragment.Epoch) int64
	// Shared says that other nodes write to the bucket too: see Store.Outlasts.
	Shared bool
	// The node takes no appends while DataDir has less than MinFree bytes free. It may be on the bucket's disk.
	DataDir string
	MinFree int64
	// DataDirFull returns an error while the node refuses appends for that reason.
	DataDirFull func() error
	Logger      *slog.Logger
}

// Store is a bucket's store with a reserve. Safe for concurrent use.
type Store struct {
	blobstore.Raw
	bucket  *blobstore.Bucket // the view that Wrap has returned
	cfg     Config
	ballast *ballast // nil: the bucket is no directory
	backlog backlog

	outlasts     bool
	headroom     atomic.Int64 // after the last create
	lendsToPacks atomic.Bool  // see LendToPacks

	mu      sync.Mutex
	refused map[string]refusal // by key: the creates that are being repeated
}

// Wrap returns a view of b that keeps a reserve, if b is a directory, and notices a full disk in any
// case. The caller calls Release.
func Wrap(b *blobstore.Bucket, c Config) (*blobstore.Bucket, *Store) {
	s := &Store{cfg: c, refused: make(map[string]refusal)}
	s.headroom.Store(math.MaxInt64)
	if dir := dirOf(b.URL()); dir != "" {
		s.ballast = &ballast{dir: dir, log: c.Logger}
		if onOneDisk(dir, c.DataDir) {
			s.ballast.leaves = c.MinFree / 2
		} else {
			s.outlasts = c.Shared
			s.ballast.shared = c.Shared
		}
	}
	s.bucket = b.Through(func(raw blobstore.Raw) blobstore.Raw {
		s.Raw = raw
		return s
	})
	return s.bucket, s
}

// Outlasts reports whether the reserve outlasts the process while the disk is short of space. It does not beside the data
// directory: a start needs the space for that, and the appends of all nodes leave half of MinFree.
func (s *Store) Outlasts() bool { return s.outlasts }

// Release gives the reserve up for good, or leaves it to the next start: see Outlasts.
func (s *Store) Release() error {
	if s.ballast == nil {
		return nil
	}
	return s.ballast.close()
}

// Create implements blobstore.Raw.
func (s *Store) Create(ctx context.Context, key string, parts [][]byte) error {
	err := s.create(ctx, key, parts, false)
	s.noteCreate(key, err)
	return err
}

// create makes one attempt. With lendToPacks, a pack may use the reserve.
func (s *Store) create(ctx context.Context, key string, parts [][]byte, lendToPacks bool) error {
	create := func() error { return s.Raw.Create(ctx, key, parts) }
	if s.ballast == nil {
		return create()
	}
	defer s.noteHeadroom()
	return s.createOnDisk(objectOf(key, parts), lendToPacks, create)
}

// object is what a create stores.
type object struct {
	key     string
	size    int64
	entries bool          // it is a fragment
	head    fragment.Head // of a fragment
}

func objectOf(key string, parts [][]byte) object {
	o := object{key: key}
	head := make([]byte, 0, fragment.HeadLen)
	for _, p := range parts {
		o.size += int64(len(p))
		head = append(head, p[:min(len(p), fragment.HeadLen-len(head))]...)
	}
	if strings.HasPrefix(key, fragment.ChainsPrefix()) {
		h, err := fragment.DecodeHead(head)
		o.head, o.entries = h, err == nil && h.Kind == fragment.KindFragment
	}
	return o
}

// createOnDisk runs create on the space beside the reserve, or else on that of the reserve.
func (s *Store) createOnDisk(o object, lendToPacks bool, create func() error) error {
	var earlier int64
	if o.entries {
		earlier = s.backlog.add(o.head, o.size)
	}
	err := s.ballast.fill()
	if err == nil && earlier > 0 && s.ballast.lacks(earlier+o.size) {
		err = fmt.Errorf("earlier fragments of its chain need the space that is left: %w", syscall.ENOSPC)
	}
	if err == nil && o.entries && s.crowdsJournals(o.head.Epoch, earlier+o.size) {
		err = fmt.Errorf("entries in journals need the space that is left: %w", syscall.ENOSPC)
	}
	if err == nil && o.entries && s.crowdsDataDir(o.head.Epoch, earlier+o.size) {
		err = fmt.Errorf("half of min_free is kept for the data directory: %w", syscall.ENOSPC)
	}
	if err == nil {
		err = create()
	}
	if noSpace(err) {
		err = s.borrow(o, lendToPacks, create, err)
	}
	if o.entries && (err == nil || errors.Is(err, fs.ErrExist)) {
		s.backlog.stored(o.head)
	}
	return err
}

// crowdsJournals reports whether so many bytes of a chain would take the space that entries in journals were admitted for.
func (s *Store) crowdsJournals(e fragment.Epoch, bytes int64) bool {
	if s.LastHeadroom() == math.MaxInt64 {
		return false
	}
	kept := s.cfg.Yields(e)
	return kept > 0 && s.ballast.lacks(bytes+kept)
}

// crowdsDataDir reports whether so many bytes of a chain would leave the data directory less than half of MinFree. The
// node checks MinFree only now and then, and a fast writer can fill the disk in between. A sealer may use that half,
// because nothing of its chain can be collected before the seal.
func (s *Store) crowdsDataDir(e fragment.Epoch, bytes int64) bool {
	return s.cfg.MinFree > 0 && s.ballast.lacks(bytes+s.cfg.MinFree/2) && s.sharesDisk() && s.cfg.IsOpen(e)
}

// borrow repeats a create on space of the reserve, if the object may use it. Otherwise it returns refused.
func (s *Store) borrow(o object, lendToPacks bool, create func() error, refused error) error {
	if strings.HasPrefix(o.key, doctor.ScratchPrefix) {
		return refused
	}
	isPack := strings.HasPrefix(o.key, fragment.PacksPrefix())
	if isPack && !lendToPacks {
		return refused
	}
	if strings.HasPrefix(o.key, checkpoint.InterimPrefix) { // it lets nothing be deleted
		return refused
	}
	appended := o.entries && !s.cfg.HoldsBase(o.head.Epoch)
	if appended && !s.cfg.Awaited(o.head.Epoch, o.head.N) {
		return refused
	}
	return s.ballast.lend(o.size, appended, create, refused)
}

func noSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
