package life

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/topics"
)

// mirrorSource is a second cluster with one topic, which is never damaged. It runs only while the mirror does.
type mirrorSource struct {
	copy       *topic
	all        []*entry
	pending    []*entry // not yet copied
	overridden bool     // the copy has retention.ms=-1, and so keeps what the source trims
}

const mirroredTopic = "mirrored"

func (l *life) mirror(*topic) { l.must(l.mirrorMore(l.oneIn(2), l.oneIn(2))) }

// mirrorMore appends to the source, and runs the mirror once. It may first trim what was copied, and give the copy an override.
func (l *life) mirrorMore(trim, override bool) (err error) {
	source := filepath.Join(l.dir, "source")
	if err := os.MkdirAll(source, 0o750); err != nil {
		return err
	}
	from, err := l.open(node.Config{Bucket: connect.FileURL(source), Stateless: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, from.close()) }()
	if l.source == nil {
		l.source = &mirrorSource{copy: newCopy()}
	}
	s := l.source
	g := s.copy.logs[0]
	h, err := from.Client().CreateOrOpen(l.ctx(), mirroredTopic, wpd.LogConfig{})
	l.must(err)
	l.must(l.appendToSource(h))
	var settings topics.Values
	if override {
		settings = topics.Values{"retention.ms": "-1"}
		s.overridden = true
	}
	if trim && len(g.entries) > 0 {
		l.must(h.Trim(l.ctx(), g.end()))
	}
	info, err := h.Info(l.ctx())
	l.must(err)
	if !s.overridden {
		g.from = info.First
	}
	l.logf("  the source has LSNs %d to %d, override: %t", info.First, info.Tail-1, override)
	if err := l.runMirror(from, settings); err != nil {
		return err
	}
	if g.id == 0 {
		g.from = info.First
		s.pending = slices.DeleteFunc(s.pending, func(e *entry) bool { return e.lsn < info.First }) // the copy never had them
		l.add(s.copy)
	}
	l.stored(g, s.pending[0].lsn, s.pending)
	s.pending = nil
	return nil
}

// mirrorAfterRepair runs the mirror, and copies the topic anew if wpd mirror would advise that. Only a loss excuses that.
func (l *life) mirrorAfterRepair(old *topic) error {
	trim := !l.forgetful()
	if trim && l.source.overridden && l.lostDataDir && l.killed {
		l.note(overrideKept)
	}
	err := l.mirrorMore(trim, false)
	lostAtEnd := l.lostForGood && errors.Is(err, mirror.ErrCopyLost)
	trimmedAtSource := errors.Is(err, mirror.ErrMissed) && slices.ContainsFunc(old.logs[0].entries, isUntraceable)
	if !lostAtEnd && !trimmedAtSource {
		return err
	}
	l.logf("mirror: %v", err)
	l.take("copy a mirrored topic anew")
	l.checkEntries("", old, l.verifyBoth)
	l.must(l.command("topic", "delete", old.name, "--yes").err())
	l.remove(old)
	s := l.source
	*s = mirrorSource{copy: newCopy(), all: s.all}
	for _, e := range s.all {
		s.pending = append(s.pending, &entry{lsn: e.lsn, key: e.key, data: e.data, tombstone: e.tombstone})
	}
	return l.mirrorMore(false, false)
}

func newCopy() *topic { return &topic{name: mirroredTopic, logs: []*log{newLog()}, mirrored: true} }

func (l *life) appendToSource(h *wpd.Log) error {
	w, err := h.Writer(l.ctx())
	if err != nil {
		return err
	}
	entries, batch := l.newEntries()
	ack, err := w.AppendBatch(l.ctx(), batch)
	for i, e := range entries {
		e.lsn = ack.From + wpd.LSN(i)
		l.uncertain[e.data] = true
	}
	l.source.all = append(l.source.all, entries...)
	l.source.pending = append(l.source.pending, entries...)
	return errors.Join(err, w.Close())
}

// runMirror is wpd mirror, whose Kafka client cannot be given the network in memory.
func (l *life) runMirror(from *instance, settings topics.Values) (err error) {
	admin, err := client.DialAdmin(l.ctx(), client.Config{Addrs: []string{l.server.Addr().String()}, Dialer: l.base.DialContext})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, admin.Close()) }()
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return l.base.DialContext(ctx, addr) }
	m, err := mirror.New(mirror.Config{
		Source: []kgo.Opt{kgo.SeedBrokers(from.KafkaAddr().String()), kgo.Dialer(dial)}, Topics: source.Patterns{mirroredTopic},
		Client: l.server.Client(), Admin: admin, Settings: settings, NoGroups: true,
		Logger: slog.New(slog.NewTextHandler(l.history, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		return err
	}
	defer m.Close()
	if err := m.Run(l.ctx()); err != nil {
		return err
	}
	return m.Status().Topics[0].Err
}
