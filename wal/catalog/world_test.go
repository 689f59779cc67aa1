package catalog_test

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/catalog"
	"github.com/wpd-io/wpd/wal/encryption"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/topics"
)

// The values of the argument checkOnly.
const (
	forReal   = false
	checkOnly = true
)

// world is a cluster without Raft, for one goroutine.
type world struct {
	*testing.T
	committed []*fsmpb.Command
	leaderErr error // fails proposals and confirmations
	keys      keyStore
}

// newWorld returns a cluster at a feature level, and its first node.
func newWorld(t *testing.T, level uint64) (*world, *node) {
	w := &world{T: t}
	n := w.node("n1")
	n.must(fsm.NewInitCluster(fragment.ClusterID{1}, level))
	return w, n
}

// node has its own state machine. It learns of other nodes' commands only when it confirms or proposes.
type node struct {
	*catalog.Catalog
	metadata.Source // nil: the tests need only the methods below
	w               *world
	state           *fsm.State
}

func (w *world) node(name string) *node {
	n := &node{w: w, state: fsm.New()}
	n.catchUp()
	meta := &metadata.Client{Source: n, Self: metadata.Identity{Node: name}, Logger: slog.New(slog.DiscardHandler)}
	n.Catalog = &catalog.Catalog{Meta: meta, Keys: &encryption.Keys{Store: &w.keys, Meta: meta}, ConfigOf: configOf, InfoOf: infoOf, Propose: meta.Propose}
	return n
}

// catchUp applies the commands that the node lacks, and returns the result of the last.
func (n *node) catchUp() (last fsm.Result) {
	for _, c := range n.w.committed[n.state.AppliedIndex():] {
		var err error
		last, err = n.state.Apply(n.state.AppliedIndex()+1, c)
		require.NoError(n.w, errors.Join(err, n.state.Check()))
	}
	return last
}

func (n *node) View(f func(*fsm.State)) { f(n.state) }

func (n *node) Confirm(context.Context) error {
	if n.w.leaderErr == nil {
		n.catchUp()
	}
	return n.w.leaderErr
}

func (*node) LogLimit() logbudget.NodeLimit { return logbudget.NodeLimit{} }

func (n *node) Propose(ctx context.Context, c *fsmpb.Command) (fsm.Result, error) {
	if err := n.Confirm(ctx); err != nil {
		return fsm.Result{}, err
	}
	if err := n.state.Proposable(c); err != nil {
		return fsm.Result{}, err
	}
	n.w.committed = append(n.w.committed, c)
	r := n.catchUp()
	return r, r.Err
}

func (n *node) must(c *fsmpb.Command) fsm.Result {
	n.w.Helper()
	r, err := n.Propose(n.w.Context(), c)
	require.NoError(n.w, err)
	return r
}

func (n *node) create(name string, partitions int, c topics.Config) *topics.Topic {
	n.w.Helper()
	topic, err := n.Create(n.w.Context(), name, partitions, c, forReal)
	require.NoError(n.w, err)
	return topic
}

func (n *node) describe(name string) *topics.Topic {
	n.w.Helper()
	topic, err := n.Describe(n.w.Context(), name)
	require.NoError(n.w, err)
	return topic
}

// listed returns the names of all topics.
func (n *node) listed() (names []string) {
	n.w.Helper()
	require.NoError(n.w, n.Walk(n.w.Context(), topics.Listing{}, func(topic *topics.Topic) bool {
		names = append(names, topic.Name)
		return true
	}))
	return names
}

// requireAlike checks that the log of every partition has a configuration, and the key of partition 0.
func (n *node) requireAlike(topic *topics.Topic, want topics.Config) {
	n.w.Helper()
	require.Equal(n.w, want, topic.Config)
	first, err := n.Meta.Log(topic.Partitions[0].Log)
	require.NoError(n.w, err)
	for _, p := range topic.Partitions {
		l, err := n.Meta.Log(p.Log)
		require.NoError(n.w, err)
		require.Equal(n.w, want.LogConfig, infoOf(l).Config, p.Name)
		require.Equal(n.w, first.Config.Key, l.Config.Key, p.Name)
		settings, err := n.Settings(p.Log)
		require.NoError(n.w, err)
		require.Equal(n.w, want.Settings, settings, p.Name)
	}
}

// configOf and infoOf convert the few fields that the tests use.
func configOf(c api.LogConfig) (fsm.LogConfig, error) {
	return fsm.LogConfig{EntryBytesMax: cmp.Or(c.EntryBytesMax, fragment.EntryBytesDefault), Zone: c.Zone, RetentionBytes: c.RetentionBytes}, nil
}

func infoOf(l *fsm.Log) api.LogInfo {
	info := api.LogInfo{Config: api.LogConfig{Zone: l.Config.Zone, RetentionBytes: l.Config.RetentionBytes, Encrypt: !l.Config.Key.IsZero()}}
	streams.Describe(l.Config.Attributes, &info)
	return info
}

// keyStore counts the keys that it gives out.
type keyStore struct {
	keys.Store
	created int
}

func (s *keyStore) Create(context.Context, string) (keys.ID, error) {
	s.created++
	return keys.NewID(), nil
}

// fullConfig has a field, an attribute, a key and settings, which are all stored in different ways.
func fullConfig() topics.Config {
	return topics.Config{
		LogConfig: api.LogConfig{RetentionBytes: 1000, ContentType: "application/json", Encrypt: true},
		Settings:  map[string]string{topics.TimestampType: topics.LogAppendTime, "segment.ms": "5"},
	}
}

func logNames(topic *topics.Topic) (names []string) {
	for _, p := range topic.Partitions {
		names = append(names, p.Name)
	}
	return names
}
