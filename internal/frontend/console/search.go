package console

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fsm"
)

// A page repeats its search every few seconds. In a cluster with more than freshLogsMax logs, a search that must look
// at all of them is reused for reusePerLog for each: a minute with a million.
const (
	freshLogsMax = 100_000
	reusePerLog  = 60 * time.Microsecond
	searchesMax  = 4 // that are kept
)

// rows are the sorted result of a search. They must not be changed.
type rows struct {
	logs    []*fsm.Log
	grouped partitions
	err     error // why they could not be sorted; as costly to find out as a result
}

// searches are the last searches, without their paging and for a caller who sees all logs.
type searches struct {
	mu  sync.Mutex
	all map[searchRequest]*shared[rows]
}

func (s *searches) of(q searchRequest) *shared[rows] {
	q.paging = paging{}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[q] == nil {
		if s.all == nil || len(s.all) >= searchesMax {
			s.all = make(map[searchRequest]*shared[rows])
		}
		s.all[q] = new(shared[rows])
	}
	return s.all[q]
}

// findRows returns the rows of a search, at least up to the end of its page, and the number of all of them.
func (c *console) findRows(ctx context.Context, who caller, q searchRequest) (found rows, total int, err error) {
	var logs int
	c.Node.View(func(s *fsm.State) { logs, total = s.LogCount(), fsm.TopicCount(s) })
	unfiltered := q.Query == "" && q.Writer == "" && q.Topic == "" && !q.Topics && who.IsAdmin()
	switch {
	case unfiltered && cmp.Or(q.Sort, "name") == "name":
		return c.firstRows(q.paging), total, nil
	case logs <= freshLogsMax || q.Topic != "":
		found = c.search(ctx, q)
	default:
		found, err = c.searches.of(q).get(ctx, time.Duration(logs)*reusePerLog, func(ctx context.Context) (rows, error) {
			return c.search(ctx, q), nil
		})
	}
	if !who.IsAdmin() {
		var seen []*fsm.Log
		for _, l := range found.logs {
			if who.Sees(l.Name) {
				seen = append(seen, l)
			}
		}
		found.logs = seen
	}
	return found, len(found.logs), cmp.Or(err, found.err)
}

// firstRows returns the rows of all logs by name, up to the end of a page or a little further.
func (c *console) firstRows(p paging) rows {
	found := rows{grouped: make(partitions)}
	fsm.ScanLogs(c.Node.View, "", func(s *fsm.State, l *fsm.Log) bool {
		if fsm.Internal(l.Name) {
			return true
		}
		found.addTopic(s, l)
		if len(found.logs)-p.Offset < cmp.Or(p.Limit, pageDefault) {
			return true
		}
		// The row of a topic "a" comes before the log "ab", but its partition "a~0" comes after it.
		for end := range len(topicOf(l)) {
			if first, ok := s.LogByName(fsm.PartitionName(l.Name[:end], 0)); ok {
				found.addTopic(s, first)
			}
		}
		return false
	})
	found.sortByTopic()
	return found
}

// search returns all rows of a search, for a caller who sees all logs.
func (c *console) search(ctx context.Context, q searchRequest) rows {
	query := strings.ToLower(q.Query)
	byTopic := q.Topic == "" && q.Writer == ""
	found := rows{grouped: make(partitions)}
	visit := func(s *fsm.State, l *fsm.Log) bool {
		switch {
		case fsm.Internal(l.Name), !strings.Contains(strings.ToLower(l.Name), query):
		case q.Writer != "" && writerOf(s, l) != q.Writer:
		case q.Topics && lacksKafkaName(l):
		case byTopic:
			found.addTopic(s, l)
		default:
			found.logs = append(found.logs, l)
		}
		return true
	}
	if q.Topic == "" {
		fsm.ScanLogs(c.Node.View, "", visit)
	} else {
		c.Node.View(func(s *fsm.State) {
			for _, l := range partitionsOf(s, q.Topic) {
				visit(s, l)
			}
		})
	}
	if byTopic {
		found.sortByTopic()
	}
	found.err = c.sortLogs(ctx, found.logs, found.grouped, q.Sort)
	return found
}

// addTopic adds the row of a log. A topic that has several partitions gets one row.
func (r *rows) addTopic(s *fsm.State, l *fsm.Log) {
	switch id := l.Config.Topic.ID; {
	case l.Partitions() == 1:
		r.logs = append(r.logs, l)
	case r.grouped[id] == nil:
		r.grouped[id] = partitionsOf(s, topicOf(l))
		r.logs = append(r.logs, r.grouped[id][0])
	}
}

func (r *rows) sortByTopic() {
	slices.SortStableFunc(r.logs, func(a, b *fsm.Log) int { return cmp.Compare(topicOf(a), topicOf(b)) })
}
