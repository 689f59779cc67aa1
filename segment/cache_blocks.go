package segment

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// storedBlock is the place of one index block's bytes in a Cache. The decoded blocks of many logs do not fit into the
// cache, but these do, so a look-up costs the time to decode a block and no request.
// It implements DiskCache for diskIndex, and ignores the names of entries.
type storedBlock struct {
	cache *Cache
	key   cacheKey
}

func (c *Cache) storedBlock(e fragment.Epoch, id checked.PartID, b indexstore.Block) storedBlock {
	key := blockKey(e, id, b)
	key.stored = true
	return storedBlock{c, key}
}

func (s storedBlock) Has(string) bool { return s.cache.has(s.key) }

func (s storedBlock) Get(_ string, accept func([]byte) error) bool {
	x := s.cache.touch(s.key)
	return x != nil && accept(x.block) == nil
}

func (s storedBlock) Put(_ string, data []byte) {
	s.cache.insert(&cached{key: s.key, bytes: int64(cap(data)), block: data, class: classIndex})
}
