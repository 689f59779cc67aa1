package postgres

import (
	"context"
	"iter"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/offline"
)

// Source reads logs: through a client, or from a bucket alone.
type Source func(ctx context.Context, name string) (*logView, error)

// logView is a log up to the tail that it had when it was opened.
type logView struct {
	name string
	id   wpd.LogID
	tail wpd.LSN
	// read yields at most limit entries of [from, to), as wpd.Log.Read does. Limit 0 means all.
	read func(ctx context.Context, from, to wpd.LSN, limit uint64) iter.Seq2[wpd.Entry, error]
}

// ClientSource reads linearizably: a log's tail includes all that was acknowledged before.
func ClientSource(client *wpd.Client) Source {
	return func(ctx context.Context, name string) (*logView, error) {
		log, err := client.Log(ctx, name)
		if err != nil {
			return nil, err
		}
		tail, err := log.Tail(ctx, wpd.Linearizable())
		if err != nil {
			return nil, err
		}
		return &logView{name, log.ID(), tail, func(ctx context.Context, from, to wpd.LSN, limit uint64) iter.Seq2[wpd.Entry, error] {
			return log.Read(ctx, wpd.From(from), wpd.To(to), wpd.Limit(limit), wpd.Linearizable())
		}}, nil
	}
}

// BucketSource reads what is uploaded. Entries that are only in journals are not part of it,
// so it calls incomplete, perhaps concurrently, whenever it opens a log that may have some.
func BucketSource(bucket *offline.Bucket, incomplete func()) Source {
	return func(_ context.Context, name string) (*logView, error) {
		log, err := bucket.Find(name)
		if err != nil {
			return nil, err
		}
		if log.MayBeIncomplete {
			incomplete()
		}
		return &logView{name, log.ID, max(log.End, 1), func(ctx context.Context, from, to wpd.LSN, limit uint64) iter.Seq2[wpd.Entry, error] {
			return func(yield func(wpd.Entry, error) bool) {
				for e, err := range bucket.Read(ctx, log, offline.ReadOptions{From: from, To: to, Limit: limit}) {
					if !yield(wpd.Entry{LSN: e.LSN, Time: e.Time, Headers: e.Headers, Data: e.Data}, err) {
						return
					}
				}
			}
		}}, nil
	}
}
