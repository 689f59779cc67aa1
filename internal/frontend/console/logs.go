package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	pageDefault = 50
	pageMax     = 200
	// detailsTimeout is how long a page waits for the details of its logs. A log whose writer
	// has died must not hold back the others. That of a journal log is asked three times, for a second each.
	detailsTimeout = 3500 * time.Millisecond
	detailsAtOnce  = 50
	rowsAtOnce     = 4096
)

type searchRequest struct {
	Query  string `json:"query"`  // part of the name, in any case
	Writer string `json:"writer"` // only the logs that this node writes
	Topic  string `json:"topic"`  // only its partitions; without Topic and Writer, a topic is one row
	Sort   string `json:"sort"`   // see sortLogs
	Topics bool   `json:"topics"` // only the logs that Kafka clients can name
	paging
}

type paging struct {
	Offset int `json:"offset"`
	Limit  int `json:"limit"`
}

func (p paging) check() error {
	if p.Offset < 0 || p.Limit < 0 || p.Limit > pageMax {
		return fmt.Errorf("%w: offset %d and limit %d: want an offset of 0 or more, and a limit from 0 to %d", api.ErrInvalid, p.Offset, p.Limit, pageMax)
	}
	return nil
}

func pageOf[T any](all []T, p paging) []T {
	rest := all[min(p.Offset, len(all)):]
	return rest[:min(cmp.Or(p.Limit, pageDefault), len(rest))]
}

type searchResult struct {
	Total int        `json:"total"`
	Logs  []foundLog `json:"logs"`
}

type foundLog struct {
	Log   message `json:"log"`
	Error string  `json:"error,omitempty"` // then Log has only its name and id
	Topic bool    `json:"topic,omitempty"` // Log stands for all partitions of a topic
}

// searchLogs matches names in the metadata, which costs no request to the bucket, and gets the
// details of one page only.
func (c *console) searchLogs(ctx context.Context, who caller, q searchRequest) (searchResult, error) {
	if err := q.check(); err != nil {
		return searchResult{}, err
	}
	matches, total, err := c.findRows(ctx, who, q)
	if err != nil {
		return searchResult{}, err
	}
	page := pageOf(matches.logs, q.paging)
	ctx, cancel := context.WithTimeout(ctx, detailsTimeout)
	defer cancel()
	found := make([]foundLog, len(page))
	var g errgroup.Group
	g.SetLimit(detailsAtOnce)
	for i, m := range page {
		l := &logv1.Log{Name: m.Name, Id: uint64(m.ID)}
		g.Go(func() error {
			if matches.grouped[m.ID] != nil {
				found[i] = c.topicRow(ctx, m)
				return nil
			}
			details, err := c.describeLog(ctx, who, logChoice{ID: l.GetId()})
			switch {
			case err == nil:
				found[i] = foundLog{Log: message{details}}
			case ctx.Err() != nil:
				found[i] = foundLog{Log: message{l}, Error: fmt.Sprintf("its details did not come within %v", detailsTimeout)}
			default:
				found[i] = foundLog{Log: message{l}, Error: err.Error()}
			}
			return nil
		})
	}
	return searchResult{total, found}, g.Wait()
}

func writerOf(s *fsm.State, l *fsm.Log) string {
	if _, chain, ok := s.Attached(l); ok && chain.State == fsm.ChainOpen {
		if n, ok := s.Node(chain.Node); ok {
			return n.Name
		}
	}
	return ""
}

// storageMap says where the entries of a log are, from LSN 1 to its tail.
type storageMap struct {
	Ranges []storedRange `json:"ranges"`
}

type storedRange struct {
	Kind  string       `json:"kind"` // trimmed, cleaned, shared, compacted, fragments, journal or lost
	From  fragment.LSN `json:"fromLsn,string"`
	To    fragment.LSN `json:"toLsn,string"`
	Bytes uint64       `json:"bytes"` // 0: not known
}

func (m *storageMap) end() fragment.LSN {
	if len(m.Ranges) == 0 {
		return 1
	}
	return m.Ranges[len(m.Ranges)-1].To
}

// extend adds the LSNs between the map's end and to, if there are any.
func (m *storageMap) extend(kind string, to fragment.LSN, bytes uint64) {
	switch last := len(m.Ranges) - 1; {
	case to <= m.end():
	case last >= 0 && m.Ranges[last].Kind == kind:
		m.Ranges[last].To = to
		m.Ranges[last].Bytes += bytes
	default:
		m.Ranges = append(m.Ranges, storedRange{kind, m.end(), to, bytes})
	}
}

// storage reads the log's index rows, and no entries.
func (c *console) storage(ctx context.Context, who caller, q logRequest) (*storageMap, error) {
	l, err := c.describeLog(ctx, who, logChoice{Name: q.Log})
	if err != nil {
		return nil, err
	}
	m := &storageMap{Ranges: []storedRange{}}
	tail, uploaded := fragment.LSN(l.GetTailLsn()), fragment.LSN(l.GetTailLsn()-l.GetNotUploaded())
	m.extend("trimmed", fragment.LSN(l.GetFirstLsn()), 0)
	m.extend("cleaned", fragment.LSN(l.GetCleaning().GetToLsn()), l.GetCleaning().GetBytes())
	m.extend("shared", fragment.LSN(l.GetFork().GetAtLsn()), l.GetFork().GetSharedBytes())
	for m.end() < uploaded {
		from := m.end()
		rows, err := c.Node.Rows(ctx, fragment.LogID(l.GetId()), from, rowsAtOnce)
		if trimmed, ok := errors.AsType[*api.TrimmedError](err); ok && l.GetConfig().GetCompaction().GetEnabled() {
			m.extend("cleaned", trimmed.First, 0) // a cleaning has ended meanwhile
		} else if ok {
			m.Ranges = m.Ranges[:0]
			m.extend("trimmed", trimmed.First, 0)
		} else if err != nil {
			return nil, err
		}
		for _, row := range rows {
			kind := "fragments"
			if row.Lost {
				kind = "lost"
			} else if !row.Job.IsZero() {
				kind = "compacted"
			}
			m.extend(kind, min(row.End(), uploaded), uint64(row.Length))
		}
		if m.end() <= from { // this node has not heard of the newest fragments yet
			m.extend("fragments", uploaded, 0)
		}
	}
	m.extend("journal", tail, 0)
	return m, nil
}
