package wpd_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/logservice"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// bucketOutage acknowledges only the log "journal", until over is closed.
type bucketOutage struct {
	*model
	journal fragment.LogID
	over    chan struct{}
}

func (o *bucketOutage) Lookup(ctx context.Context, name string) (fragment.LogID, error) {
	if name == "journal" {
		logservice.ReportJournalLog(ctx)
	}
	return o.model.Lookup(ctx, name)
}

func (o *bucketOutage) Append(_ context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	ack := api.Ack{From: fragment.LSN(r.Batch.FirstSeq()), To: fragment.LSN(r.Batch.LastSeq() + 1)}
	if r.Log == o.journal {
		ack.Durability = api.DurabilityJournal
	} else {
		<-o.over
	}
	go done(ack, nil)
	return nil
}

func TestJournalLogHasRoomBesideManyStuckLogs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newModel()
		info, err := m.Create(t.Context(), "journal", api.LogConfig{})
		require.NoError(t, err)
		outage := &bucketOutage{model: m, journal: info.ID, over: make(chan struct{})}
		client := wpd.NewClient(outage, m.close)
		defer func() { require.NoError(t, client.Close()) }()
		defer close(outage.over)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		entry := wpd.Entry{Data: make([]byte, 900<<10)}
		var refusal error
		for i := 0; refusal == nil && i < 200; i++ {
			log, err := client.Create(t.Context(), fmt.Sprint("bucket-", i), wpd.LogConfig{})
			require.NoError(t, err)
			w, err := log.Writer(t.Context())
			require.NoError(t, err)
			if w.AppendAsync(ctx, entry); ctx.Err() != nil {
				refusal = w.Flush(t.Context())
			}
		}
		require.ErrorContains(t, refusal, "the client's buffer is full")

		log, err := client.Log(t.Context(), "journal")
		require.NoError(t, err)
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		ctx, cancel = context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for range 2 {
			_, err = w.Append(ctx, entry.Data)
			require.NoError(t, err)
		}
	})
}
