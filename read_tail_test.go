package wpd_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func TestReadFromTailStartsAtTheCall(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		writer := w.writer()
		w.wantLSN(w.async(writer, "before"), 1)
		entries := w.log.Read(ctx, wpd.Tail, wpd.Follow(), wpd.Limit(1))
		w.wantLSN(w.async(writer, "after"), 2)

		var got []string
		for e, err := range entries {
			require.NoError(t, err)
			got = append(got, string(e.Data))
		}
		require.Equal(t, []string{"after"}, got)
	})
}
