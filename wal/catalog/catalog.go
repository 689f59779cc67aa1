// Package catalog finds, lists and changes topics in the metadata, and names their leaders.
package catalog

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/encryption"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/topics"
)

// cachedMax bounds the cache.
const cachedMax = 1 << 16

// Catalog is the topics of a cluster. Its methods are those of topics.Service. Safe for concurrent use.
type Catalog struct {
	Meta *metadata.Client
	Keys *encryption.Keys
	// ConfigOf and InfoOf convert a log's configuration, as for any other log.
	ConfigOf func(api.LogConfig) (fsm.LogConfig, error)
	InfoOf   func(*fsm.Log) api.LogInfo
	// Propose is Meta.Propose, but has the trash keep what a command releases.
	Propose func(context.Context, *fsmpb.Command) (fsm.Result, error)
	// Stateless says that the node has no journals.
	Stateless bool
	// JournalCopies is the number of nodes that a new journal chain needs. It is 0 without journals, and with journal
	// buckets: a dead node then takes no records with it, so Kafka's clients see the replicas of any other topic.
	JournalCopies int

	advertising atomic.Pointer[chan struct{}] // set while the Kafka listeners are registered, and closed after that

	mu    sync.RWMutex
	cache map[fragment.LogID]*topics.Topic // by partition 0, whose version every change raises
}

// Find returns a topic by name.
func (c *Catalog) Find(ctx context.Context, name string) (*topics.Topic, error) {
	t, _, err := c.named(ctx, name)
	return t, err
}

// Settings implements topics.Local.
func (c *Catalog) Settings(log fragment.LogID) (map[string]string, error) {
	l, err := c.Meta.Log(log)
	if err != nil || l.Config.Topic.Settings == "" {
		return nil, err
	}
	return decodeSettings(l.Config.Topic.Settings)
}

// Describe is Find with current metadata.
func (c *Catalog) Describe(ctx context.Context, name string) (*topics.Topic, error) {
	if err := c.Meta.Refresh(ctx); err != nil {
		return nil, err
	}
	return c.Find(ctx, name)
}

func (c *Catalog) named(ctx context.Context, name string) (*topics.Topic, *fsm.Log, error) {
	log, err := topics.LogName(name)
	if err != nil {
		return nil, nil, err
	}
	t, first, err := c.find(ctx, func(s *fsm.State) (*fsm.Log, bool) { return s.Partition(log, 0) })
	if t == nil && err == nil {
		err = fmt.Errorf("topic %q: %w", name, api.ErrNotFound)
	}
	return t, first, err
}

// FindID returns a topic by id.
func (c *Catalog) FindID(ctx context.Context, id topics.ID) (*topics.Topic, error) {
	log := fragment.LogID(binary.BigEndian.Uint64(id[8:]))
	t, _, err := c.find(ctx, func(s *fsm.State) (*fsm.Log, bool) {
		if l, ok := s.Log(log); ok {
			return l, true
		}
		return s.LogByFormerID(log)
	})
	if err == nil && (t == nil || t.ID != id) {
		return nil, fmt.Errorf("topic with id %x: %w", id, api.ErrNotFound)
	}
	return t, err
}

// find returns the topic of the log that look finds; nil if the leader confirms that there is none.
func (c *Catalog) find(ctx context.Context, look func(*fsm.State) (*fsm.Log, bool)) (t *topics.Topic, first *fsm.Log, err error) {
	for sure := false; ; sure = true {
		c.Meta.View(func(s *fsm.State) {
			if l, ok := look(s); ok {
				first = l
				t, err = c.topicOf(s, l)
			}
		})
		if t != nil || err != nil || sure {
			return t, first, err
		}
		if err := c.Meta.Confirm(ctx); err != nil {
			return nil, nil, err
		}
	}
}

// topicOf returns the topic whose partition 0 a log is; nil if it is none, or Kafka has no name for it.
func (c *Catalog) topicOf(s *fsm.State, first *fsm.Log) (*topics.Topic, error) {
	c.mu.RLock()
	have := c.cache[first.ID]
	c.mu.RUnlock()
	originDeleted := isOriginDeleted(s, first)
	if have != nil && have.Version == first.ConfigVersion && have.OriginDeleted == originDeleted {
		return have, nil
	}
	log, partition := fsm.SplitPartition(first.Name)
	if partition != 0 {
		return nil, nil
	}
	name, ok := topics.NameOf(log)
	if !ok {
		return nil, nil
	}
	t, err := c.describe(name, log, first.Config, first.Created)
	if err != nil {
		return nil, err
	}
	t.Version, t.Origin = first.ConfigVersion, originOf(first)
	t.OriginDeleted = originDeleted
	if first.Import != nil {
		t.Importing, t.ImportSource = first.Import.Active(), first.Import.Source
	}
	t.Mirror = (*importing.MirrorState)(first.Mirror)
	cluster := s.Cluster().ID
	copy(t.ID[:8], cluster[:])
	binary.BigEndian.PutUint64(t.ID[8:], uint64(cmp.Or(first.FormerID, first.ID)))
	for p := range t.Partitions {
		l, ok := s.Partition(log, p)
		if !ok {
			return nil, fmt.Errorf("the metadata lack partition %d of topic %q", p, name)
		}
		t.Partitions[p] = topics.Partition{Log: l.ID, Name: l.Name}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cache == nil || len(c.cache) >= cachedMax {
		c.cache = make(map[fragment.LogID]*topics.Topic)
	}
	c.cache[first.ID] = t
	return t, nil
}

// FreeDeleted drops the deleted topics from the cache.
func (c *Catalog) FreeDeleted() {
	c.mu.RLock()
	cached := slices.Collect(maps.Keys(c.cache))
	c.mu.RUnlock()
	for _, first := range cached {
		if _, gone := c.Meta.Log(first); gone != nil {
			c.mu.Lock()
			delete(c.cache, first)
			c.mu.Unlock()
		}
	}
}

// describe returns a topic without its id and its partitions' logs.
func (c *Catalog) describe(name, log string, config fsm.LogConfig, created fragment.Micros) (*topics.Topic, error) {
	l := &fsm.Log{Config: config, Created: created}
	t := &topics.Topic{
		Name: name, Log: log, Partitions: make([]topics.Partition, l.Partitions()),
		Config: topics.Config{LogConfig: c.InfoOf(l).Config}, Created: time.UnixMicro(int64(created)),
	}
	var err error
	if t.Config.Settings, err = decodeSettings(config.Topic.Settings); err != nil {
		return nil, fmt.Errorf("the stored settings of topic %q: %w", name, err)
	}
	return t, nil
}

// CleanupPolicy returns that setting of a log's topic. Settings that cannot be read have none here;
// describe reports them.
func CleanupPolicy(l *fsm.Log) string {
	settings, err := decodeSettings(l.Config.Topic.Settings)
	if err != nil {
		return ""
	}
	return settings[topics.CleanupPolicy]
}

// EntryCodec returns the codec that the compression.type of a log's topic asks for. It treats settings
// that cannot be read as CleanupPolicy does.
func EntryCodec(l *fsm.Log) fragment.Codec {
	settings, err := decodeSettings(l.Config.Topic.Settings)
	if err != nil {
		return fragment.CodecNone
	}
	return topics.Config{Settings: settings}.EntryCodec()
}
