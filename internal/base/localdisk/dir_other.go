//go:build !linux

package localdisk

import (
	"io/fs"
	"os"
)

// place identifies a directory, for as long as a handle holds it.
type place struct{ info fs.FileInfo }

func (p place) same(q place) bool { return os.SameFile(p.info, q.info) }

func placeAt(path string) (place, error) {
	info, err := os.Stat(path)
	return place{info}, err
}

func placeOf(h *Handle) (place, error) { return place{h.Info}, nil }

// origin is unknown on this system, so a directory that returns on another device stays refused.
type origin struct{}

func (origin) same(origin) bool { return false }

func originOf(*Handle) origin { return origin{} }
