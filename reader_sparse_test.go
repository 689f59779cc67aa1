package wpd_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/logservice/servicetest"
)

// scripted is a service whose reads all give the same batches.
type scripted struct {
	servicetest.Stub
	batches []fragment.Batch
}

func (scripted) Lookup(context.Context, string) (logservice.Found, error) {
	return logservice.Found{ID: 1}, nil
}
func (scripted) Position() wpd.LSN { return 1 }
func (scripted) Close() error      { return nil }

func (s scripted) Read(context.Context, api.ReadRequest) (api.Stream, error) { return &s, nil }

func (s scripted) Filter(ctx context.Context, r api.FilterRequest) (api.FilterStream, error) {
	return filter.Open(ctx, s, r)
}

func (s *scripted) Next(context.Context) (api.Chunk, error) {
	if len(s.batches) == 0 {
		return api.Chunk{}, io.EOF
	}
	b := s.batches[0]
	s.batches = s.batches[1:]
	return api.Chunk{Batches: []fragment.Batch{b}, From: b.From(), To: b.To(), Tail: 100}, nil
}

func TestLossIsNotTakenForCleaning(t *testing.T) {
	sparse := func(from, to wpd.LSN, kept ...wpd.LSN) fragment.Batch {
		var b fragment.SparseBuilder
		b.Reset(from)
		for _, lsn := range kept {
			b.Add(lsn, fragment.Micros(lsn), fragment.Entry{Data: []byte("x")})
		}
		return b.Finish(1, to, fragment.BatchMeta{})
	}
	damaged := sparse(30, 40, 39)
	damaged.Bytes()[damaged.Len()-1]++
	client := wpd.NewClient(scripted{batches: []fragment.Batch{sparse(1, 10, 3, 6, 9), sparse(20, 30, 25), damaged, sparse(40, 50), sparse(50, 60, 50)}})
	defer client.Close()
	log, err := client.Log(t.Context(), "table")
	require.NoError(t, err)

	for _, where := range []string{"", "true"} {
		read := func(from wpd.Position, limit uint64) string {
			var got []string
			for e, err := range log.Read(t.Context(), from, wpd.Where(where), wpd.Limit(limit)) {
				if loss, ok := errors.AsType[*wpd.DataLossError](err); ok {
					got = append(got, fmt.Sprintf("lost:%d-%d", loss.From, loss.To))
					continue
				}
				require.NoError(t, err)
				require.EqualValues(t, e.LSN, e.Time.UnixMicro())
				got = append(got, fmt.Sprint(e.LSN))
			}
			return strings.Join(got, " ")
		}
		require.Equal(t, "3 6 9 lost:10-20 25 lost:30-40 50", read(wpd.Earliest, 0))
		require.Equal(t, "3 6", read(wpd.Earliest, 2))
		require.Equal(t, "6", read(wpd.At(time.UnixMicro(4)), 1))
	}
}
