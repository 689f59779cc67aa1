package console

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

const (
	topicRecords = "console/TopicRecords"
	// recordsBodyBytesMax has room for a few ranges of each partition.
	recordsBodyBytesMax = 256 << 10
	// A long search takes many calls, so that it shows progress and other searches get their turn.
	scanTime    = time.Second
	scansAtOnce = 4
	// scanTimeout frees the turn of a call whose partition does not answer.
	scanTimeout = 15 * time.Second
	// Pages above smallPageBytes count against pagesBytesMax until they are sent.
	smallPageBytes = 128 << 10
	pagesBytesMax  = 32 << 20
)

// recordReader serves the records of a topic's page.
type recordReader struct {
	Config
	scans *listenerbudget.Pool // one for each call that reads
	pages *listenerbudget.Pool
}

func newRecordReader(c Config) *recordReader {
	scans := listenerbudget.NewPool(scansAtOnce, listenerbudget.Exact).Reserving(1)
	return &recordReader{c, scans, listenerbudget.NewPool(pagesBytesMax, listenerbudget.Exact)}
}

type recordsRequest struct {
	Topic string         `json:"topic"`
	ID    fragment.LogID `json:"id,string"` // of partition 0, which tells the lives of a name apart
	// Incarnation is that of the answer that the query's LSNs come from; 0: there is none.
	Incarnation uint64 `json:"incarnation,string"`
	BrowseQuery
}

type recordsPage struct {
	*BrowsePage
	Incarnation uint64 `json:"incarnation,string"`
}

func (r *recordReader) read(ctx context.Context, who caller, q recordsRequest) (page recordsPage, err error) {
	if err := who.Allow(auth.Read, q.Topic); err != nil {
		return page, err
	}
	var logs []fragment.LogID
	page.Incarnation = r.Incarnation()
	r.Node.View(func(s *fsm.State) {
		for _, l := range partitionsOf(s, q.Topic) {
			logs = append(logs, l.ID)
		}
	})
	if _, ok := topics.NameOf(q.Topic); !ok || fsm.Internal(q.Topic) || len(logs) == 0 || logs[0] != q.ID {
		return page, fmt.Errorf("topic %.300q with id %d: %w", q.Topic, q.ID, api.ErrNotFound)
	}
	if q.Incarnation != 0 && q.Incarnation != page.Incarnation {
		return page, fmt.Errorf("%w: the cluster was recovered meanwhile, and may have given offsets out again; reload the page", api.ErrInvalid)
	}
	scan := r.scans.HoldFor(listenerbudget.Owner{Tenant: who.Tenant(), Flow: q.Topic}, nil)
	if err := scan.Take(ctx, 1); err != nil {
		return page, err
	}
	defer scan.Release()
	scanning, cancel := context.WithTimeout(auth.With(ctx, who.Call), scanTimeout)
	defer cancel()
	if page.BrowsePage, err = Browse(scanning, r.Logs, logs, q.BrowseQuery, scanTime); err != nil {
		return page, err
	}
	if size := page.Bytes(); size > smallPageBytes {
		hold := r.pages.Hold(nil)
		if !hold.TryTake(size) {
			return page, &api.BusyError{What: "the console is sending too many large records", RetryAfter: time.Second}
		}
		context.AfterFunc(ctx, hold.Release)
	}
	return page, who.Valid()
}

type topicSetting struct {
	Name     string `json:"name"`
	Default  string `json:"default"`
	Help     string `json:"help"`
	Unlisted bool   `json:"unlisted"`
}

// topicSettings describes the settings that any topic has.
func topicSettings(context.Context, caller, struct{}) (all []topicSetting, _ error) {
	for _, s := range topics.Settings {
		all = append(all, topicSetting{s.Name, s.Default, s.Help, s.Unlisted})
	}
	return all, nil
}
