package mirror

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/importing"
)

const (
	// refreshPause is the least time between two views, however many partitions ask for one.
	refreshPause = 500 * time.Millisecond
	// settingsAge is how many intervals the settings of a topic are kept before they are read again.
	settingsAge = 6
)

// view is the metadata of both sides. It is not changed once it is published.
type view struct {
	asked     time.Time // it has all changes from before then
	described time.Time // likewise, for the settings of the topics that earlier views had
	topics    map[string]sides
	selection source.Selection
	// incarnation is wpd's. When it changes, the copies may have lost records.
	incarnation uint64

	replaced chan struct{} // closed once newest has another view
	newest   *atomic.Pointer[view]
}

// sides is one selected topic. It has a source, or an importing copy from the source's cluster, or both.
type sides struct {
	source   *kmsg.MetadataResponseTopic
	origin   origin // of source
	settings source.DescribedConfig
	uncopied []string     // the warnings of source.UncopiedState, from when the mirror found the topic
	copy     *logv1.Topic // what has the name in wpd, which need not be a mirror's
}

// next waits for a newer view, and returns the newest. It returns nil if ctx ends.
func (v *view) next(ctx context.Context) *view {
	select {
	case <-v.replaced:
		return v.newest.Load()
	case <-ctx.Done():
		return nil
	}
}

// origin identifies a topic of a source. Its text is the import source of the copy; docs/internals/format.md specifies it.
type origin struct{ cluster, topic string }

const (
	originPrefix = importing.MirrorSourcePrefix
	originTopic  = ", topic id "
	// noID stands for the id of a topic before Kafka 2.8.
	noID = "none"
)

func originOf(cluster string, id [16]byte) origin {
	o := origin{cluster: url.PathEscape(cluster), topic: noID}
	if id != [16]byte{} {
		o.topic = base64.RawURLEncoding.EncodeToString(id[:])
	}
	return o
}

func parseOrigin(text string) (o origin, ok bool) {
	if text, ok = strings.CutPrefix(text, originPrefix); ok {
		o.cluster, o.topic, ok = strings.Cut(text, originTopic)
	}
	return o, ok
}

func (o origin) String() string { return originPrefix + o.cluster + originTopic + o.topic }

// continuedBy allows for a source that has got topic ids through an upgrade.
func (o origin) continuedBy(now origin) bool {
	return o.cluster == now.cluster && (o.topic == now.topic || o.topic == noID)
}

// askForView has the metadata read again soon.
func (m *Mirror) askForView() {
	select {
	case m.outdated <- struct{}{}:
	default:
	}
}

func (m *Mirror) keepRefreshing(ctx context.Context) {
	failing := false
	for retry.Sleep(ctx, min(refreshPause, m.cfg.Interval)) == nil {
		select {
		case <-time.After(m.cfg.Interval - refreshPause):
		case <-m.outdated:
		case <-ctx.Done():
			return
		}
		err := m.refresh(ctx)
		switch {
		case ctx.Err() != nil:
		case err != nil && !failing:
			m.cfg.Logger.Warn("cannot read the topics; trying again", "err", err)
		case err == nil && failing:
			m.cfg.Logger.Info("the topics can be read again")
		}
		failing = err != nil
	}
}

// refresh publishes a new view. Only one goroutine calls it at a time.
func (m *Mirror) refresh(ctx context.Context) error {
	v := &view{asked: time.Now(), topics: make(map[string]sides), replaced: make(chan struct{}), newest: &m.view}
	old := m.view.Load()
	copies, err := m.listCopies(ctx, v)
	if err != nil {
		return err
	}
	if err := m.addSources(ctx, v, old, copies); err != nil {
		return err
	}
	if err := m.addSettings(ctx, v, old); err != nil {
		return err
	}
	m.addCopies(v, copies)
	m.warnOfBrokerTopics(v, old)
	m.view.Store(v)
	if old != nil {
		close(old.replaced)
	}
	return nil
}

func (m *Mirror) addSources(ctx context.Context, v, old *view, copies []*logv1.Topic) (err error) {
	// A topic stays selected when its copy is promoted or deleted. It would otherwise seem to be deleted at the source.
	continued := func(cluster, name string) bool {
		return old != nil && old.topics[name].source != nil || Copies(copies).Has(cluster, name)
	}
	if v.selection, err = m.cfg.Topics.Select(ctx, m.source, continued); err != nil {
		return &SourceError{err}
	}
	cluster := v.selection.Cluster
	if cluster == m.ownCluster {
		return fmt.Errorf("%w: the source and the destination are the same cluster, %s; wpd topic fork copies a topic within a cluster", wpd.ErrInvalid, m.ownCluster)
	}
	for i, t := range v.selection.Topics {
		v.topics[*t.Topic] = sides{source: &v.selection.Topics[i], origin: originOf(cluster, t.TopicID)}
	}
	return nil
}

// Copies are wpd's topics.
type Copies []*logv1.Topic

// Has reports whether one is a copy of a cluster's topic, and is not promoted.
func (c Copies) Has(cluster, name string) bool {
	return slices.ContainsFunc(c, func(t *logv1.Topic) bool { return t.GetKafkaName() == name && importsFrom(t, cluster) })
}

func importsFrom(t *logv1.Topic, cluster string) bool {
	from, mirrored := parseOrigin(t.GetImportSource())
	return mirrored && t.GetImporting() && from.cluster == url.PathEscape(cluster)
}

// warnOfBrokerTopics names each of the brokers' own topics when it first appears.
func (m *Mirror) warnOfBrokerTopics(v, old *view) {
	var before source.Selection
	if old != nil {
		before = old.selection
	}
	for _, name := range v.selection.LeftOut {
		if !slices.Contains(before.LeftOut, name) {
			m.cfg.Logger.Warn(source.LeftOutReason, "topic", name)
		}
	}
	for _, name := range v.selection.Continued {
		if !slices.Contains(before.Continued, name) {
			m.cfg.Logger.Warn(source.ContinuedReason, "topic", name)
		}
	}
}

func (m *Mirror) addSettings(ctx context.Context, v, old *view) error {
	v.described = v.asked
	var known map[string]sides
	if old != nil && v.asked.Sub(old.described) < settingsAge*m.cfg.Interval {
		v.described = old.described
		known = old.topics
	}
	var names []string
	for name, s := range v.topics {
		if was := known[name]; was.origin == s.origin && was.settings.Err == nil {
			s.settings = was.settings
			v.topics[name] = s
		} else {
			names = append(names, name)
		}
	}
	described, err := source.DescribeConfigs(ctx, m.source, names)
	if err != nil {
		return &SourceError{err}
	}
	for _, name := range names {
		s := v.topics[name]
		s.settings = described[name]
		v.topics[name] = s
	}
	return m.addUncopied(ctx, v, old)
}

// addUncopied asks once for each topic, because the source examines every partition for it.
func (m *Mirror) addUncopied(ctx context.Context, v, old *view) error {
	var known map[string]sides
	if old != nil {
		known = old.topics
	}
	found := make(map[string]source.DescribedConfig)
	for name, s := range v.topics {
		if was := known[name]; was.origin == s.origin && was.settings.Err == nil {
			s.uncopied = was.uncopied
			v.topics[name] = s
		} else {
			found[name] = s.settings
		}
	}
	uncopied, err := source.UncopiedState(ctx, m.source, v.selection.Topics, found)
	if err != nil {
		return &SourceError{err}
	}
	for name := range found {
		s := v.topics[name]
		s.uncopied = uncopied[name]
		v.topics[name] = s
	}
	return nil
}

// listCopies returns wpd's topics, and gives the view wpd's incarnation.
func (m *Mirror) listCopies(ctx context.Context, v *view) ([]*logv1.Topic, error) {
	hello, err := m.cfg.Admin.Hello(ctx)
	if err != nil {
		return nil, fmt.Errorf("ask wpd for its incarnation: %w", err)
	}
	v.incarnation = hello.GetIncarnation()
	if old := m.view.Load(); old != nil && v.incarnation == 0 { // a node that is starting does not know it yet
		v.incarnation = old.incarnation
	}
	copies, err := m.cfg.Admin.Topics(ctx, &logv1.ListTopicsRequest{AllowStale: true})
	if err != nil {
		return nil, fmt.Errorf("list wpd's topics: %w", err)
	}
	return copies, nil
}

func (m *Mirror) addCopies(v *view, copies []*logv1.Topic) {
	for _, t := range copies {
		name := t.GetKafkaName()
		s, atSource := v.topics[name]
		orphaned := importsFrom(t, v.selection.Cluster) && m.cfg.Topics.Match(name)
		if atSource || orphaned {
			s.copy = t
			v.topics[name] = s
		}
	}
}

// errPromoted ends the copying of a topic that is promoted.
var errPromoted = errors.New("the topic is promoted")

// check returns why the source's topic cannot be copied into what has its name in wpd.
func (s sides) check() error {
	from, mirrored := parseOrigin(s.copy.GetImportSource())
	switch {
	case s.source == nil:
		return fmt.Errorf("%w: the topic was deleted there, or the login may no longer describe it", ErrDiverged)
	case s.copy == nil:
	case !mirrored:
		return fmt.Errorf("%w: wpd has a topic of that name which no mirror has created, and a mirror never overwrites one", wpd.ErrExists)
	case from.cluster != s.origin.cluster:
		return fmt.Errorf("%w: wpd's topic is a copy from the cluster %s, and the source is the cluster %s", wpd.ErrExists, from.cluster, s.origin.cluster)
	case !from.continuedBy(s.origin):
		return fmt.Errorf("%w: the topic was deleted there and created again; its id was %s, and is %s", ErrDiverged, from.topic, s.origin.topic)
	case !s.copy.GetImporting():
		return errPromoted
	case s.hasSurplus():
		return fmt.Errorf("%w: the copy has %d partitions and cannot lose any, and the source has only %d", ErrDiverged, s.copy.GetPartitions(), len(s.source.Partitions))
	}
	return nil
}

// hasSurplus reports whether a copy that is not promoted has more partitions than its source.
func (s sides) hasSurplus() bool {
	described := s.source != nil && len(s.source.Partitions) > 0
	return described && s.copy.GetImporting() && int(s.copy.GetPartitions()) > len(s.source.Partitions)
}

// describeErr returns why the source's description of the topic is incomplete.
func (s sides) describeErr() error {
	if err := kerr.ErrorForCode(s.source.ErrorCode); err != nil {
		return &SourceError{fmt.Errorf("describe the topic at the source: %w", err)}
	}
	if s.settings.Err != nil {
		return &SourceError{s.settings.Err}
	}
	return nil
}

// identity changes when either side's topic is created or deleted. It also changes with a surplus of partitions, which
// ends if a broker has only been late to learn of new ones.
type identity struct {
	source  origin
	copy    uint64
	surplus bool
}

func (s sides) identity() identity { return identity{s.origin, s.copy.GetId(), s.hasSurplus()} }
