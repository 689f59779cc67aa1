package reserve

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"strings"
	"syscall"
	"time"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/internal/base/localdisk"
)

var (
	// ErrFull is matched by the errors of this package that report a lack of space.
	ErrFull = errors.New("the bucket's disk is full")
	// ErrQuota is the ErrFull of a store that has a quota, and so no reserve.
	ErrQuota error = quotaError{}
)

// QuotaAdvice says what lets a bucket at its quota free itself. The amount holds the appends that wait in a
// node's default buffer, a round of compaction, and the checkpoints.
const QuotaAdvice = "raise the bucket's quota by at least 256 MiB and 1,000 objects, because wpd must write before it can delete"

type quotaError struct{}

func (quotaError) Error() string { return "the store refuses writes at the bucket's quota" }

func (quotaError) Is(target error) bool { return target == ErrFull }

const (
	// refusalAge is how long a refused create counts. The bucket repeats one every 2 s at most.
	refusalAge = 5 * time.Second
	// stallAfter is how long a record of the metadata is refused before Stalled reports it.
	stallAfter = 5 * time.Second
	// A disk is nearly full once less than MinFree/marginShare can be written. That is more than a node
	// needs beyond MinFree to take appends again.
	marginShare = 4
	// plentyBytes is more than a node's journals and their uploads can take between two creates.
	plentyBytes = 1 << 30
)

// refusal is a create that is being repeated for lack of space.
type refusal struct {
	first, last time.Time
	err         error
}

// explain adds ErrQuota or ErrFull to the error of a create that found no space.
func (s *Store) explain(err error) error {
	if s.ballast == nil && errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: %w", ErrQuota, err)
	}
	return fmt.Errorf("%w: %w", ErrFull, err)
}

// noteCreate records the outcome of an attempt.
func (s *Store) noteCreate(key string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !noSpace(err) {
		delete(s.refused, key)
		return
	}
	r, repeated := s.refused[key]
	r.last = time.Now()
	r.err = s.explain(err)
	if !repeated {
		r.first = r.last
	}
	s.refused[key] = r
}

// findRefusal returns the error of a current refusal that matches, or nil.
func (s *Store) findRefusal(matches func(key string, r refusal) bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.refused, func(_ string, r refusal) bool { return time.Since(r.last) > refusalAge })
	for key, r := range s.refused {
		if matches(key, r) {
			return r.err
		}
	}
	return nil
}

// Full returns an error that matches ErrFull while entries cannot be written for lack of space in the bucket.
// The store may refuse them, or the reserve, or the node because its data directory is on the same disk.
func (s *Store) Full() error {
	if s.ballast != nil {
		if err := s.ballast.check(); err != nil {
			return s.explain(err)
		}
	}
	if err := s.dataDirFull(); err != nil {
		return s.explain(err)
	}
	return s.findRefusal(func(string, refusal) bool { return true })
}

// NearlyFull reports whether the node is about to refuse appends to keep MinFree on the bucket's disk, or does.
func (s *Store) NearlyFull() bool {
	return s.sharesDisk() && s.Headroom() < s.cfg.MinFree/marginShare
}

// Stalled returns an error that matches ErrFull while a stateless node cannot change its metadata for lack of space.
func (s *Store) Stalled() error {
	return s.findRefusal(func(key string, r refusal) bool {
		return strings.HasPrefix(key, metalog.Prefix) && time.Since(r.first) >= stallAfter
	})
}

// sharesDisk reports whether the bucket is on the disk of the data directory.
func (s *Store) sharesDisk() bool {
	return s.ballast != nil && localdisk.SameSpace(s.ballast.dir, s.cfg.DataDir)
}

// SeemsApart reports whether the bucket is a directory that is not known to be on the disk of the data directory.
// The two may share their space even so, as ZFS datasets do.
func (s *Store) SeemsApart() bool { return s.ballast != nil && !s.sharesDisk() }

func (s *Store) dataDirFull() error {
	if !s.sharesDisk() {
		return nil
	}
	return s.cfg.DataDirFull()
}

// keptForDataDir returns how many of the free bytes collection and cleaning leave alone. The node stops if
// its data directory cannot be written.
func (s *Store) keptForDataDir() int64 {
	if !s.sharesDisk() {
		return 0
	}
	free, _ := s.ballast.free()
	return min(free, s.cfg.MinFree/2)
}

// Spare returns how many bytes a collector can write, those of the reserve included. Without a
// reserve that is not known: once the store takes writes again, it assumes as much as a reserve has.
func (s *Store) Spare() int64 {
	switch {
	case s.ballast != nil:
		return max(s.ballast.spare()-s.keptForDataDir(), 0)
	case s.Full() != nil:
		return 0
	}
	return bytesMax
}

// ForBases returns how many bytes a cleaning can write on a full disk, to a chain of its own.
// It appends them, so it can write none while the node refuses appends.
func (s *Store) ForBases() int64 {
	if s.ballast == nil || s.dataDirFull() != nil {
		return 0
	}
	return max(s.ballast.forBases()-s.keptForDataDir(), 0)
}

// Headroom returns how many bytes can be written before appends stop; math.MaxInt64 if that is not known.
func (s *Store) Headroom() int64 {
	if s.ballast == nil {
		return math.MaxInt64
	}
	bytes := s.ballast.headroom()
	free, known := s.ballast.free()
	if !known || !s.sharesDisk() {
		return bytes
	}
	beyondMinFree := free - s.cfg.MinFree
	if s.cfg.MinFree < lowBytes { // the reserve grows to its whole size before MinFree is reached
		beyondMinFree = min(beyondMinFree, bytes-s.cfg.MinFree)
	}
	return max(beyondMinFree, 0)
}

// Shortfall returns how many bytes must at least be freed before appends resume; 0 if they go on, or if that is not known.
func (s *Store) Shortfall() int64 {
	if s.ballast == nil {
		return 0
	}
	free, known := s.ballast.free()
	if !known {
		return 0
	}
	var needed int64
	aboutToStop := free < s.cfg.MinFree && s.sharesDisk() // at the node's next check
	if aboutToStop || s.dataDirFull() != nil {
		needed = s.cfg.MinFree + s.cfg.MinFree/localdisk.ResumeShare
	}
	return max(needed-free, s.ballast.deficit())
}

// noteHeadroom leaves the data directory alone while space is plentiful, because its disk may hang.
func (s *Store) noteHeadroom() {
	bytes := int64(math.MaxInt64)
	if free, known := s.ballast.free(); known && free < s.cfg.MinFree+plentyBytes {
		bytes = s.Headroom() - s.ballast.deficit()
	}
	s.headroom.Store(bytes)
}

// LastHeadroom is Headroom as it was after the last create; math.MaxInt64 if space was plentiful. It is negative while
// a part of the reserve is spent. Only then does it ask the disk, because no create may follow.
func (s *Store) LastHeadroom() int64 {
	if s.headroom.Load() < 0 {
		s.noteHeadroom()
	}
	return s.headroom.Load()
}
