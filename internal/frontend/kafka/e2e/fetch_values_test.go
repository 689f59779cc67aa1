package e2e

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
)

// consumeUntilError returns the values of topic t from an offset on, up to the first error or the record "last".
func consumeUntilError(t *testing.T, c *kafkatest.Cluster, from int64) (values []string, _ error) {
	client := c.Kafka(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().At(from)}}))
	for len(values) == 0 || values[len(values)-1] != "last" {
		fetches := client.PollFetches(t.Context())
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value[:min(len(r.Value), 10)])) })
		if err := fetches.Err(); err != nil {
			return values, err
		}
	}
	return values, nil
}

// failsAfterAChunk is an input that fails once the log has a second entry.
type failsAfterAChunk struct {
	ctx context.Context
	log *wpd.Log
}

func (f failsAfterAChunk) Read([]byte) (int, error) {
	_, err := f.log.Tail(f.ctx, wpd.AtLeast(2))
	return 0, cmp.Or(err, io.ErrClosedPipe)
}

func TestConsumersGetNoPartOfALargeValue(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		ctx := w.Context()
		log, err := w.from.Client().Create(ctx, "t", wpd.LogConfig{})
		require.NoError(w, err)
		writer, err := log.Writer(ctx)
		require.NoError(w, err)
		add := func(text string) wpd.LSN {
			lsn, err := writer.Append(ctx, []byte(text))
			require.NoError(w, err)
			return lsn
		}
		value := make([]byte, 3<<20)
		add("first")
		_, err = writer.AppendValue(ctx, io.MultiReader(bytes.NewReader(value), failsAfterAChunk{ctx, log}), nil)
		require.ErrorIs(w, err, io.ErrClosedPipe)
		require.Greater(w, add("second"), wpd.LSN(2), "the failed append has left chunks")
		lsn, err := writer.AppendValue(ctx, bytes.NewReader(value), nil)
		require.NoError(w, err)
		add("last")
		require.NoError(w, writer.Close())
		w.catchUp()

		for _, side := range []*mirrorSide{w.from, w.to} {
			values, err := consumeUntilError(w.T, side.Cluster, 0)
			require.ErrorIs(w, err, kerr.MessageTooLarge)
			require.Equal(w, []string{"first", "second"}, values)
			require.Equal(w, kerr.MessageTooLarge.Code, side.Conn(0).Fetch("t", 0, int64(lsn)-1).ErrorCode)
			values, err = consumeUntilError(w.T, side.Cluster, int64(lsn))
			require.NoError(w, err)
			require.Equal(w, []string{"last"}, values)
		}
	})
}
