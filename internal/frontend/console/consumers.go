package console

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/rpc"
)

// cursorsAgeMax is how long one look at all cursors serves all pages.
const cursorsAgeMax = time.Second

type consumersRequest struct {
	Query string `json:"query"` // part of the name of the cursor or of its log, in any case
	paging
}

type consumerList struct {
	Total     int        `json:"total"`
	Consumers []consumer `json:"consumers"`
}

type consumer struct {
	Log      string         `json:"log"`
	LogID    fragment.LogID `json:"logId,string"`
	Cursor   message        `json:"cursor"`
	LagKnown bool           `json:"lagKnown"`
	CanReset bool           `json:"canReset"`
}

// consumers lists the cursors of all logs that the caller may read. Those that need attention
// come first: the trimmed ones, those whose log does not answer, and then the others by lag.
func (c *console) consumers(ctx context.Context, who caller, q consumersRequest) (consumerList, error) {
	if err := q.check(); err != nil {
		return consumerList{}, err
	}
	all, err := c.cursors.get(ctx, cursorsAgeMax, c.Node.Cursors)
	if err != nil {
		return consumerList{}, err
	}
	names := make(map[fragment.LogID]string)
	c.Node.View(func(s *fsm.State) {
		for _, x := range all {
			if l, ok := s.Log(x.Log); ok && !fsm.Internal(l.Name) {
				names[l.ID] = l.Name
			}
		}
	})
	can := func(p auth.Permission, log fragment.LogID) bool {
		return slices.Contains(who.Describe(names[log]).Can, p.String())
	}
	maps.DeleteFunc(names, func(log fragment.LogID, _ string) bool { return !can(auth.Read, log) })
	query := strings.ToLower(q.Query)
	matches := slices.DeleteFunc(slices.Clone(all), func(x cursors.OfLog) bool {
		return names[x.Log] == "" || !strings.Contains(strings.ToLower(x.Name), query) && !strings.Contains(strings.ToLower(names[x.Log]), query)
	})
	slices.SortFunc(matches, func(a, b cursors.OfLog) int {
		return cmp.Or(cmp.Compare(urgency(b), urgency(a)), cmp.Compare(b.Lag, a.Lag), cmp.Compare(names[a.Log], names[b.Log]), cmp.Compare(a.Name, b.Name))
	})
	list := consumerList{Total: len(matches), Consumers: []consumer{}}
	for _, x := range pageOf(matches, q.paging) {
		canReset := can(auth.Cursor, x.Log) && (!x.Hold || can(auth.Trim, x.Log))
		list.Consumers = append(list.Consumers, consumer{names[x.Log], x.Log, message{rpc.CursorTo(x.Cursor)}, x.LagKnown, canReset})
	}
	return list, nil
}

func urgency(x cursors.OfLog) int {
	switch {
	case x.Trimmed:
		return 2
	case !x.LagKnown:
		return 1
	}
	return 0
}
