package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

func TestPreviewDoesNotTakeMarkersForRecords(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		p := w.producer("x", 2)
		w.ok(p.write(1), p.end(true))
		deletion := &logv1.PreviewChangeRequest_DeleteTopic{DeleteTopic: &logv1.DeleteTopicRequest{Name: "t"}}
		answer := must(w.firstAdmin().PreviewChange(w.Context(), &logv1.PreviewChangeRequest{Change: deletion}))
		require.NotZero(w, answer.GetEntries())
		require.True(w, answer.GetAtMost())
	})
}
