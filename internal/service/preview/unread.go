package preview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/topics"
)

// unreadMax bounds the consumers that an answer names.
const unreadMax = 100

// group is a consumer group that uses a topic.
type group struct {
	name string
	next map[int]fragment.LSN // by partition; absent: it has no offset there
}

// groupsOf returns the groups that use a log's topic. With an error, some may be missing.
func (s *Service) groupsOf(ctx context.Context, l *fsm.Log) (all []group, _ error) {
	topic, _ := fsm.SplitPartition(l.Name)
	kafkaName, isTopic := topics.NameOf(topic)
	if !isTopic {
		return nil, nil
	}
	list, err := s.Groups.PositionsIn(ctx, topic)
	if err != nil {
		return nil, fmt.Errorf("the groups: %w", err)
	}
	if len(list.GetUnavailable()) > 0 {
		err = errors.New(slices.Min(list.GetUnavailable()))
	}
	for _, g := range list.GetGroups() {
		i := slices.IndexFunc(g.GetTopics(), func(t *logv1.GroupTopic) bool { return t.GetName() == kafkaName })
		if i < 0 {
			continue
		}
		partitions := g.GetTopics()[i].GetPartitions()
		next := make(map[int]fragment.LSN, len(partitions))
		for _, p := range partitions {
			if p.Offset != nil {
				next[int(p.GetPartition())] = fragment.LSN(p.GetOffset()) + 1
			}
		}
		all = append(all, group{g.GetName(), next})
	}
	return all, err
}

// addCursors gives each part its cursors.
func (s *Service) addCursors(ctx context.Context, parts []*part, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	byLog := make(map[fragment.LogID]*part, len(parts))
	for _, p := range parts {
		byLog[p.log.ID] = p
	}
	all, err := s.Cursors.Positions(ctx, func(log fragment.LogID) bool { return byLog[log] != nil })
	if err != nil {
		for _, p := range parts {
			p.cursorsErr = err
		}
		return fmt.Errorf("the cursors: %w", err)
	}
	for _, c := range all {
		p := byLog[c.Log]
		p.cursors = append(p.cursors, c.Cursor)
	}
	return nil
}

// backlog is what one consumer has not read of the released entries.
type backlog struct {
	entries uint64
	atMost  bool
	unknown bool
}

// add counts a part in which the consumer reads next.
func (b *backlog) add(p *part, next fragment.LSN) {
	switch {
	case p.end != 0 && max(next, p.log.Start()) >= p.end:
	case p.unknown != nil:
		b.unknown = true
	default:
		entries, atMost := p.count(next)
		b.entries += entries
		b.atMost = b.atMost || atMost
	}
}

func (b backlog) empty() bool { return b.entries == 0 && !b.unknown }

func (b backlog) message() *logv1.UnreadBy {
	if b.unknown {
		return &logv1.UnreadBy{}
	}
	return &logv1.UnreadBy{Entries: new(b.entries), AtMost: b.atMost}
}

// addUnread names the consumers that have a backlog, and only counts those that the caller may not know of.
// missing says why some may not be there.
func addUnread(ctx context.Context, answer *logv1.PreviewChangeResponse, parts []*part, groups []group, missing error) {
	if answer.Entries != nil && answer.GetEntries() == 0 {
		return
	}
	if missing != nil {
		answer.UnreadUnknown = valid(strings.ReplaceAll(missing.Error(), "\n", "; "))
	}
	caller := auth.From(ctx)
	addGroups(answer, caller, parts, groups)
	addCursorBacklogs(answer, caller, parts)
	rank := func(u *logv1.UnreadBy) uint64 {
		if u.Entries == nil {
			return math.MaxUint64
		}
		return u.GetEntries()
	}
	slices.SortFunc(answer.Unread, func(a, b *logv1.UnreadBy) int {
		return cmp.Or(cmp.Compare(rank(b), rank(a)), cmp.Compare(a.GetCursor(), b.GetCursor()), cmp.Compare(a.GetGroup(), b.GetGroup()))
	})
	if more := len(answer.Unread) - unreadMax; more > 0 {
		answer.Unread = answer.Unread[:unreadMax]
		answer.MoreUnread = uint32(more)
	}
}

func addGroups(answer *logv1.PreviewChangeResponse, caller *auth.Call, parts []*part, groups []group) {
	for _, g := range groups {
		var b backlog
		for _, p := range parts {
			_, partition := fsm.SplitPartition(p.log.Name)
			b.add(p, g.next[partition])
		}
		switch {
		case b.empty():
		case !caller.SeesGroup(g.name):
			answer.HiddenGroups++
		default:
			u := b.message()
			u.Consumer = &logv1.UnreadBy_Group{Group: g.name}
			answer.Unread = append(answer.Unread, u)
		}
	}
}

func addCursorBacklogs(answer *logv1.PreviewChangeResponse, caller *auth.Call, parts []*part) {
	backlogs := map[string]backlog{}
	for _, p := range parts {
		for _, c := range p.cursors {
			b := backlogs[c.Name]
			b.add(p, c.Next)
			backlogs[c.Name] = b
		}
	}
	visible := caller.WouldAllow(auth.Read, parts[0].log.Name) == nil // a permission covers all partitions
	for name, b := range backlogs {
		switch {
		case b.empty():
		case !visible:
			answer.HiddenCursors++
		default:
			u := b.message()
			u.Consumer = &logv1.UnreadBy_Cursor{Cursor: name}
			answer.Unread = append(answer.Unread, u)
		}
	}
}

// valid makes the text of an error fit into a message.
func valid(text string) string { return strings.ToValidUTF8(text, "?") }
