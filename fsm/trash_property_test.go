package fsm_test

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// changing draws changes of a few topics, and knows what the trash must keep of them.
type changing struct {
	snapshotted
	r      *rand.Rand
	chain  fragment.Epoch // the open one
	topics []string
	tails  map[fragment.LogID]fragment.LSN
	stored map[fragment.LogID][]appended
	spans  map[fragment.LogID][]fsm.ValueSpan
	owed   []promise
}

// appended is a range of a log that was written under one attachment.
type appended struct {
	attachment fragment.Attachment
	fsm.Range
}

// promise is a change that releases entries. Its item must keep each partition from where that began then.
type promise struct {
	topic  string
	item   fragment.LogID // 0: the change has left none
	starts map[fragment.LogID]fragment.LSN
	before fsm.LogConfig
}

func newChanging(t *testing.T, level, seed uint64) *changing {
	c := &changing{
		snapshotted: snapshotted{fsm.New(), t}, r: rand.New(rand.NewPCG(seed, 0)),
		tails: map[fragment.LogID]fragment.LSN{}, stored: map[fragment.LogID][]appended{}, spans: map[fragment.LogID][]fsm.ValueSpan{},
	}
	c.do(fsm.NewInitCluster(fragment.ClusterID{1}, level))
	c.do(fsm.NewRegisterBoot(fsm.Node{Identity: "n", Name: "n", Boot: 1, Feature: level}))
	c.do(fsm.NewSetTrashWindow(100))
	c.openChain()
	c.do(fsm.NewCreateLog("log", fsm.LogConfig{EntryBytesMax: 100}, 1))
	c.do(fsm.NewCreateTopic("topic", topicOf(2), 1, ""))
	c.do(fsm.NewCreateImport(fsm.NewCreateTopic("copy", topicOf(1), 1, "").GetCreateTopic(), "source", []fragment.LSN{50}, ""))
	c.topics = []string{"log", "topic", "copy"}
	return c
}

func (c *changing) openChain() {
	c.chain = c.try(fsm.NewGrantChain("n", 1, fsm.Grant{Window: 1})).Epoch
}

func (c *changing) partitions(topic string) (logs []*fsm.Log) {
	for p := 0; ; p++ {
		l, ok := c.Partition(topic, p)
		if !ok {
			return logs
		}
		logs = append(logs, l)
	}
}

func (c *changing) tail(l *fsm.Log) fragment.LSN { return cmp.Or(c.tails[l.ID], l.OwnFirst()) }

func (c *changing) noteAppend(l *fsm.Log, a fragment.Attachment) fsm.Range {
	r := fsm.Range{From: c.tail(l), To: c.tail(l) + 5}
	c.stored[l.ID] = append(c.stored[l.ID], appended{a, r})
	c.tails[l.ID] = r.To
	return r
}

func (c *changing) attach(l *fsm.Log) *fsm.Log {
	if _, attached := c.Owner(l.ID); attached {
		return l
	}
	last, written := l.Last()
	blank := written && last.End == 0 && last.First == c.tail(l)
	return c.do(fsm.NewAttach(l.ID, c.chain, c.tail(l), last.Attachment, blank))
}

func (c *changing) write(l *fsm.Log) {
	r := c.noteAppend(l, c.attach(l).Attachment)
	if c.r.IntN(4) == 0 {
		c.do(fsm.NewOpenValueSpan(l.ID, 9, r.From, 1))
		c.do(fsm.NewCloseValueSpan(l.ID, 9, r.From, r.To-1))
		c.spans[l.ID] = append(c.spans[l.ID], fsm.ValueSpan{First: r.From, Last: r.To - 1})
	}
}

// configure changes the settings, the number of partitions, or both.
func (c *changing) configure(topic string) {
	logs := c.partitions(topic)
	first := logs[0]
	config := first.Config
	switch c.r.IntN(5) {
	case 0, 1:
		config.RetentionAge = fragment.Micros(c.r.IntN(9))
	case 2:
		config.RetentionBytes = uint64(c.r.IntN(9))
	case 3:
		config.Compaction.Enabled = !config.Compaction.Enabled
	}
	command := fsm.NewConfigureLog(first.ID, first.ConfigVersion, config)
	if added := c.r.IntN(3) / 2; added > 0 || len(logs) > 1 {
		config.Topic.Partitions = uint32(len(logs) + added)
		command = fsm.NewConfigureTopic(first.ID, first.ConfigVersion, config, 1, "")
	}
	r := c.try(kept(command, "ann"))
	require.NoError(c.t, r.Err)
	// Tools create a topic and then give it its limits. Those count as its first ones, or they would free no space for a window.
	isNew := !slices.ContainsFunc(logs, (*fsm.Log).Written)
	if config.Releases(first.Config) == 0 || isNew {
		return
	}
	p := promise{topic: topic, starts: map[fragment.LogID]fragment.LSN{}, before: first.Config}
	for _, l := range logs {
		p.starts[l.ID] = l.Start()
	}
	if r.Trash != nil {
		p.item = r.Trash.Kept.ID
	}
	c.owed = append(c.owed, p)
}

func (c *changing) clean(l *fsm.Log) {
	if !l.Config.Compaction.Enabled || l.First >= c.tail(l) {
		return
	}
	base := c.do(fsm.NewCreateInternalLog(fsm.BaseName(l.ID, c.AppliedIndex()), fsm.LogConfig{EntryBytesMax: 100}, 1))
	c.do(fsm.NewSetBase(l, fragment.Base{Log: base.ID, Directory: 2, Tail: 3, From: l.Start(), Start: l.Start(), To: c.tail(l)}))
}

func (c *changing) fork(l *fsm.Log) {
	name := fmt.Sprint("fork", c.AppliedIndex())
	c.do(fsm.NewForkLog(fsm.NewCreateLog(name, l.Config, 1).GetCreateLog(), l.ID, c.tail(l), 1))
	c.topics = append(c.topics, name)
}

// recoverCluster finds that a log has gone on and was trimmed, or puts it back as a recovery does after a conflict.
func (c *changing) recoverCluster(l *fsm.Log) {
	a := c.HighestAttachment() + 1
	c.do(fsm.NewNextIncarnation(c.Cluster().Incarnation, c.chain, c.HighestLog(), a, []string{"n"}, "n"))
	c.seal(c.chain)
	defer c.openChain()
	last, written := l.Last()
	if last.End != 0 && c.r.IntN(2) == 0 { // the chains of some trimmed entries are gone
		c.tails[l.ID] = c.tail(l) + 5
	}
	x := fsm.Extent{Epoch: c.chain, Attachment: a, Previous: last.Attachment, First: c.tail(l)}
	c.noteAppend(l, a)
	skips := last.End != 0 && last.End != x.First
	if skips || !written || c.r.IntN(2) == 0 {
		c.do(fsm.NewAdoptExtents(fsm.Log{ID: l.ID, First: x.First, Extents: []fsm.Extent{x}}, last.Attachment, false))
		return
	}
	again := *l.Unpacked()
	again.Extents = slices.Clone(again.Extents)
	again.Extents[len(again.Extents)-1].End = x.First
	again.Extents = slices.DeleteFunc(again.Extents, func(y fsm.Extent) bool {
		return y.Attachment != last.Attachment && (y.End == y.First || y.End <= l.First)
	})
	again.Extents = append(again.Extents, x)
	for _, command := range []*fsmpb.Command{fsm.NewDeletePartition(l.ID), fsm.NewAdoptLog(again)} {
		r, err := c.Apply(c.AppliedIndex()+1, command) // the topic is incomplete in between
		require.NoError(c.t, cmp.Or(err, r.Err))
	}
}

// restore restores an item that stays in the trash, while its topic changes.
func (c *changing) restore(p promise) {
	item, _ := c.TrashItem(p.item)
	var ends []uint64
	for _, l := range c.partitions(p.topic) {
		ends = append(ends, uint64(c.tail(l)))
	}
	name := fmt.Sprint("restored", c.AppliedIndex())
	c.do(restoreAt(item, name, ends...))
	for i, l := range c.partitions(name) {
		require.Equal(c.t, item.Logs[i].Start(), l.Start())
		require.Equal(c.t, p.before.RetentionAge, l.Config.RetentionAge)
		require.Equal(c.t, p.before.Compaction, l.Config.Compaction)
	}
	c.configure(p.topic)
	item, _ = c.TrashItem(p.item)
	c.do(fsm.NewFinishRestore(item))
}

func (c *changing) step() {
	topic := c.topics[c.r.IntN(len(c.topics))]
	logs := c.partitions(topic)
	l := logs[c.r.IntN(len(logs))]
	switch c.r.IntN(20) {
	case 0, 1, 2, 3:
		c.configure(topic)
	case 4, 5, 6:
		c.do(fsm.NewExpire(1, []fsm.Expiry{{Log: l.ID, Version: l.ConfigVersion, Before: c.tail(l)}}))
	case 7:
		c.clean(l)
	case 8, 9:
		c.do(fsm.NewDetach(l.ID, c.attach(l).Attachment, c.tail(l)))
	case 10:
		c.attach(l)
		c.seal(c.chain)
		c.openChain()
		if unused := c.Retirable(); len(unused) > 0 {
			c.do(fsm.NewRetireChains(unused))
		}
	case 11:
		c.fork(l)
	case 12:
		c.recoverCluster(l)
	case 13:
		var stored bytes.Buffer
		require.NoError(c.t, c.Snapshot(&stored))
		var err error
		c.State, err = fsm.Restore(&stored, nil)
		require.NoError(c.t, err)
	case 14:
		if l.Import != nil {
			c.do(fsm.NewPromoteImport(l.ID))
		}
	case 15:
		if len(c.owed) > 0 && c.Cluster().Feature >= 8 {
			c.restore(c.owed[c.r.IntN(len(c.owed))])
		}
	default:
		c.write(l)
	}
}

// broken returns the kind of promise that the trash does not keep; "" if it keeps all.
func (c *changing) broken() string {
	for _, p := range c.owed {
		item, ok := c.TrashItem(p.item)
		if !ok {
			return "no item"
		}
		for i, l := range c.partitions(p.topic) {
			if i >= len(item.Logs) {
				return "a partition is missing"
			}
			if kind := c.lacks(item, item.Logs[i], cmp.Or(p.starts[l.ID], 1)); kind != "" {
				return kind
			}
		}
	}
	return ""
}

func (c *changing) lacks(item *fsm.TrashItem, copied fsm.TrashedLog, start fragment.LSN) string {
	if _, ok := c.Log(copied.Base.ID()); copied.Start() != start || copied.Base != nil && !ok {
		return "the beginning is missing"
	}
	for _, x := range c.stored[copied.ID] {
		holds := func(u fsm.Use) bool { return u.Trash != nil && u.Trash.ID == item.ID && u.Count(x.From, x.To) > 0 }
		if x.To > copied.First && !slices.ContainsFunc(c.Uses(copied.ID, x.attachment), holds) {
			return "entries are missing"
		}
	}
	live, _ := c.Log(copied.ID)
	for _, x := range live.ValueSpans {
		if !slices.Contains(copied.ValueSpans, x) && slices.Contains(c.spans[copied.ID], x) {
			return "a large value can be split"
		}
	}
	return ""
}

// brokenPromises counts, by kind, the seeds after which the trash lacks something.
func brokenPromises(t *testing.T, level uint64) map[string]int {
	kinds := map[string]int{}
	for seed := range uint64(100) {
		c := newChanging(t, level, seed)
		kind := ""
		for i := 0; i < 80 && kind == ""; i++ {
			c.step()
			kind = c.broken()
		}
		if kind != "" {
			kinds[kind]++
		}
	}
	return kinds
}

func TestTrashKeepsAllThatAChangeReleases(t *testing.T) {
	require.Empty(t, brokenPromises(t, 8))
}

// Nodes of all releases must agree below level 8.
func TestTrashKeepsLessAtLevel7(t *testing.T) {
	kinds := brokenPromises(t, 7)
	t.Log(kinds)
	require.Positive(t, kinds["entries are missing"])
	require.Positive(t, kinds["a partition is missing"])
}

func TestTrashRestoreTakesTheHighestKnownTerm(t *testing.T) {
	for _, term := range []uint64{7, 1 << 40} {
		for level, want := range map[uint64]uint64{7: 3, 8: term} {
			c := newChanging(t, level, 0)
			withTerm := func(term uint64) *fsm.Log {
				l := c.attach(c.do(fsm.NewCreateLog("db", fsm.LogConfig{EntryBytesMax: 100}, 1)))
				open := fsm.NewOpenExclusive(l.ID, l.Attachment, fsm.NextGeneration(0, uint32(min(term, 1<<32-1))))
				if term >= 1<<32 {
					open.GetOpenExclusive().Term64 = term
				}
				return c.do(open)
			}
			old := c.keep(fsm.NewDeleteLog(withTerm(3).ID))
			successor := withTerm(term)
			beside := c.do(restoreAt(old, "beside", 1))
			require.Equal(t, want, beside.Term(), "its old name has a log")
			c.do(fsm.NewDeleteLog(beside.ID))

			c.keep(fsm.NewDeleteLog(successor.ID))
			restored := c.do(restoreAt(old, "db", 1))
			require.Equal(t, want, restored.Term(), "the trash has a log of its name")
			require.False(t, restored.Released)
		}
	}
}
