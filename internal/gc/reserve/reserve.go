// Package reserve lets a bucket on a full disk free itself.
//
// Collection must write before it may delete: a cut, an index and two checkpoints. So each node
// holds some of the disk in a file without a name, and gives parts of it up for those objects.
// Space that becomes free fills the reserve again before any entries are written.
package reserve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/rawlimit"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/checkpoint"
)

// ErrFull is wrapped by the errors of this package that report a full disk.
var ErrFull = errors.New("the bucket's disk is full")

// refusalAge is how long a refused create counts. The bucket repeats one every 2 s at most.
const refusalAge = 5 * time.Second

// Store is a bucket's store with a reserve. Safe for concurrent use.
type Store struct {
	blobstore.Raw
	awaited func(fragment.Epoch, uint64) bool
	ballast *ballast // nil: the bucket is no directory

	mu      sync.Mutex
	refused map[string]refusal // by key: the creates that are being repeated
}

type refusal struct {
	at  time.Time
	err error
}

// Wrap returns a view of b that keeps a reserve, if b is a directory, and notices a full disk in any
// case. awaited reports whether collection waits for fragment n of a chain. The caller calls Release.
func Wrap(b *blobstore.Bucket, awaited func(e fragment.Epoch, n uint64) bool, log *slog.Logger) (*blobstore.Bucket, *Store) {
	s := &Store{awaited: awaited, refused: make(map[string]refusal)}
	if u, err := url.Parse(b.URL()); err == nil && u.Scheme == "file" {
		s.ballast = &ballast{dir: filepath.FromSlash(u.Path), log: log}
	}
	return b.Through(func(raw blobstore.Raw) blobstore.Raw {
		s.Raw = raw
		return s
	}), s
}

// Release gives the reserve up for good.
func (s *Store) Release() error {
	if s.ballast == nil {
		return nil
	}
	return s.ballast.close()
}

// Full returns an error that wraps ErrFull while entries cannot be written for lack of space.
func (s *Store) Full() error {
	if s.ballast != nil {
		if err := s.ballast.check(); err != nil {
			return fmt.Errorf("%w: %w", ErrFull, err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.refused, func(_ string, r refusal) bool { return time.Since(r.at) > refusalAge })
	for _, r := range s.refused {
		return fmt.Errorf("%w: %w", ErrFull, r.err)
	}
	return nil
}

// Spare returns how many bytes a collector can write, those of the reserve included.
func (s *Store) Spare() int64 {
	if s.ballast == nil {
		return 0
	}
	return s.ballast.spare()
}

// Create implements blobstore.Raw.
func (s *Store) Create(ctx context.Context, key string, parts [][]byte) (err error) {
	create := func() error { return s.Raw.Create(ctx, key, parts) }
	c, _ := ctx.Value(callKey{}).(*call)
	if s.ballast == nil {
		err = create()
	} else {
		if err = s.ballast.fill(); err == nil {
			err = create()
		}
		if noSpace(err) {
			err = s.borrow(c, key, parts, create, err)
		}
	}
	if c != nil {
		if noSpace(err) {
			c.refuse(fmt.Errorf("%w: %w", ErrFull, err))
		}
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.refused, key); noSpace(err) {
		s.refused[key] = refusal{time.Now(), err}
	}
	return err
}

// borrow repeats a create on space of the reserve, if the object may use it. Otherwise it returns refused.
func (s *Store) borrow(c *call, key string, parts [][]byte, create func() error, refused error) error {
	var size int64
	var head []byte
	for _, p := range parts {
		size += int64(len(p))
		head = append(head, p[:min(len(p), fragment.HeadLen-len(head))]...)
	}
	if strings.HasPrefix(key, rawlimit.ScratchPrefix) || strings.HasPrefix(key, fragment.PacksPrefix()) && (c == nil || !c.packs) {
		return refused
	}
	if strings.HasPrefix(key, checkpoint.InterimPrefix) { // it lets nothing be deleted
		return refused
	}
	h, err := fragment.DecodeHead(head)
	entries := err == nil && h.Kind == fragment.KindFragment && strings.HasPrefix(key, fragment.ChainsPrefix())
	if entries && !s.awaited(h.Epoch, h.N) {
		return refused
	}
	return s.ballast.lend(size, entries, create, refused)
}

func noSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
