package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"path/filepath"
	"slices"

	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/diskcache"
)

func (c *Config) validateDiskCache() error {
	switch size := c.CacheDirBytes; {
	case size != 0 && c.CacheDir == "":
		return errors.New("CacheDirBytes is set, but the disk cache has no directory: set CacheDir too")
	case size != 0 && (size < diskcache.BytesMin || size > diskcache.BytesMax):
		return fmt.Errorf("CacheDirBytes is %d, want 1 MiB to 2 TiB, or 0 for the default", size)
	case localdisk.Inside(c.CacheDir, c.bucketDir()):
		return fmt.Errorf("cache directory %s is inside the bucket %s, where its files would be taken for objects: choose one outside", c.CacheDir, c.bucketDir())
	}
	return nil
}

// bucketDir returns the directory of a file:// bucket, and "" for any other.
func (c *Config) bucketDir() string {
	if u, err := url.Parse(c.Bucket); err == nil && u.Scheme == "file" { // opening the bucket reports a bad URL
		return filepath.FromSlash(u.Path)
	}
	return ""
}

// openMemberAndDiskCache opens the metadata, and the disk cache if there is one. The cache
// comes first, so that a node with a bad cache directory fails before it joins a cluster.
// Inside the data directory it comes second, because a new data directory must be empty.
func (n *Node) openMemberAndDiskCache(ctx context.Context) (segment.DiskCache, error) {
	c := &n.cfg
	open := func() (err error) {
		if err = n.openMember(ctx); err != nil {
			return err
		}
		if n.history, err = positions.ReadHistory(ctx, n.store, n.member.Incarnation()); err != nil {
			return &BucketError{URL: n.store.URL(), Err: err}
		}
		return nil
	}
	if c.CacheDir == "" {
		return nil, open()
	}
	inDataDir := localdisk.Inside(c.CacheDir, c.DataDir)
	if inDataDir {
		if err := open(); err != nil {
			return nil, err
		}
	}
	cache, err := diskcache.Open(diskcache.Config{
		Dir: c.CacheDir, Bytes: cmp.Or(c.CacheDirBytes, diskcache.BytesDefault), Spare: c.cacheSpare, Logger: c.Logger, IO: c.CacheIO,
	})
	if err != nil {
		return nil, err
	}
	n.sensors.cache = cache
	n.closers = append(n.closers, func(ctx context.Context) error {
		cache.Close(ctx)
		return nil
	})
	if err := n.register(cache.Collectors()...); err != nil {
		return nil, err
	}
	if !inDataDir {
		if err := open(); err != nil {
			return nil, err
		}
	}
	// Another cluster, this one before a recovery, or another restore of its backup may have used the same object keys.
	return cache.Scope(fmt.Sprintf("%s/%d", n.member.ClusterID(), n.history.Current())), nil
}

// cacheSpare returns how many more bytes the disk cache may write. On the disk of the data
// directory or of a file:// bucket it leaves twice MinFree, so that its writes never make
// the node refuse appends.
func (c *Config) cacheSpare() int64 { return c.spare(c.CacheDir, 2*c.minFree()) }

// minFree returns how many bytes must stay free in the data directory.
func (c *Config) minFree() int64 { return max(cmp.Or(c.MinFree, localdisk.MinFreeDefault), 0) }

// spare returns the free bytes at path, less reserve on the disk of the data directory or of a file:// bucket.
func (c *Config) spare(path string, reserve int64) int64 {
	freeSpace := c.FreeSpace
	if freeSpace == nil {
		freeSpace = localdisk.Free
	}
	free, err := freeSpace(path)
	if err != nil {
		return math.MaxInt64 // the write itself reports a disk that fails
	}
	spare := int64(min(free, math.MaxInt64))
	if slices.ContainsFunc([]string{c.DataDir, c.bucketDir()}, func(dir string) bool { return localdisk.SameSpace(path, dir) }) {
		spare -= reserve
	}
	return spare
}
