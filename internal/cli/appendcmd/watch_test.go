package appendcmd

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestStallNamesAFullBucket(t *testing.T) {
	for _, full := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			var said strings.Builder
			a := newAppending(runOptions{Streams: output.Streams{Err: &said}, GCStatus: func(context.Context) (wpd.GCStatus, error) {
				return wpd.GCStatus{Nodes: []wpd.GCNode{{}, {BucketFull: full}}}, nil
			}})
			a.tally.launchBatch(1)
			over := make(chan struct{})
			time.AfterFunc(time.Minute, func() { close(over) })
			a.watch(over)
			require.Contains(t, said.String(), "no acknowledgement")
			require.Equal(t, full, strings.Contains(said.String(), "quota is full"), said.String())
		})
	}
}
