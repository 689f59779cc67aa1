package console

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/internal/service/groups"
)

// groupTopicsMax bounds the topics that a row names.
const groupTopicsMax = 3

type groupsRequest struct {
	Topic string `json:"topic"` // only the groups that read it, with their lag in it; named as a log
	consumersRequest
}

type groupList struct {
	Total       int        `json:"total"`
	Groups      []groupRow `json:"groups"`
	Unavailable []string   `json:"unavailable"` // why groups may be missing
}

type groupRow struct {
	Name       string   `json:"name"`
	State      string   `json:"state"`
	Members    uint32   `json:"members"`
	Topics     []string `json:"topics"`
	TopicCount int      `json:"topicCount"`
	Lag        uint64   `json:"lag,string"`
	Trimmed    uint32   `json:"trimmed"`    // partitions
	Unanswered uint32   `json:"unanswered"` // partitions

	Uncommitted uint32 `json:"uncommitted"` // partitions with records

	HiddenTopics uint32 `json:"hiddenTopics"` // whose lag is missing
}

// listGroups lists the caller's Kafka consumer groups, in the order of consumers.
func (c *console) listGroups(ctx context.Context, who caller, q groupsRequest) (groupList, error) {
	if err := q.check(); err != nil {
		return groupList{}, err
	}
	all, err := c.groups.get(ctx, cursorsAgeMax, c.Node.Groups)
	if err != nil {
		return groupList{}, err
	}
	query, rows := strings.ToLower(q.Query), []groupRow{}
	matches := func(name string) bool { return strings.Contains(strings.ToLower(name), query) }
	sees := func(log string) bool { return (q.Topic == "" || log == q.Topic) && who.Sees(log) }
	for _, g := range all.GetGroups() {
		if !who.SeesGroup(g.GetName()) {
			continue
		}
		row := groupRow{Name: g.GetName(), State: g.GetState(), Members: g.GetMemberCount(), Topics: []string{}}
		g = groups.Visible(g, sees)
		if q.Topic == "" {
			row.HiddenTopics = g.GetHiddenTopics()
		}
		for _, t := range g.GetTopics() {
			row.Topics, row.Lag = append(row.Topics, t.GetName()), row.Lag+t.GetLag()
			row.Trimmed, row.Unanswered = row.Trimmed+t.GetTrimmed(), row.Unanswered+t.GetUnanswered()
			row.Uncommitted += t.GetUncommitted()
		}
		if q.Topic != "" && len(row.Topics) == 0 {
			continue
		}
		if matches(row.Name) || slices.ContainsFunc(row.Topics, matches) {
			row.TopicCount, row.Topics = len(row.Topics), row.Topics[:min(len(row.Topics), groupTopicsMax)]
			rows = append(rows, row)
		}
	}
	slices.SortStableFunc(rows, func(a, b groupRow) int {
		return cmp.Or(cmp.Compare(min(b.Trimmed, 1), min(a.Trimmed, 1)), cmp.Compare(min(b.Unanswered, 1), min(a.Unanswered, 1)), cmp.Compare(b.Lag, a.Lag))
	})
	return groupList{Total: len(rows), Groups: pageOf(rows, q.paging), Unavailable: append([]string{}, all.GetUnavailable()...)}, nil
}
