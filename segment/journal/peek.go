package journal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/wpd-io/wpd/fragment"
)

// Unfenced returns a member whose Fence answers as that of s would, but writes nothing. It serves a preview:
// the journal can still grow afterwards. s must have no Registry, so that a missing file counts as lost.
func Unfenced(s *Store) Member { return unfenced{s} }

type unfenced struct{ *Store }

func (u unfenced) Fence(_ context.Context, epoch fragment.Epoch, _ Progress) (Held, error) {
	path := u.path(epoch)
	c, err := u.scanFile(epoch)
	if err != nil {
		return Held{}, err
	}
	if c.damage != nil {
		c.damage = fmt.Errorf("%w: %s: %w", ErrDamaged, path, c.damage)
	}
	return c.held(), nil
}

func (u unfenced) scanFile(epoch fragment.Epoch) (contents, error) {
	var f *os.File
	dir, err := u.dir.handle()
	if err == nil {
		f, err = dir.Root.Open(fileName(epoch))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return contents{damage: errMissing}, nil
	}
	if err != nil {
		return contents{}, err
	}
	defer f.Close() //nolint:errcheck // it was only read
	info, err := f.Stat()
	if err != nil {
		return contents{}, err
	}
	return scan(f, info.Size(), epoch)
}
