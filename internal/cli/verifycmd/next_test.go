package verifycmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/offline"
)

func TestAdviceSavesWhatItCanBeforeALossIsAccepted(t *testing.T) {
	r := &offline.Report{Live: true, Next: &offline.Step{Repair: offline.RepairAccept, Args: []string{"cluster", "accept-loss"}}}
	require.Equal(t, "wpd cluster accept-loss", advice(r))

	r.Live = false
	require.Equal(t, "wpd cluster accept-loss, with a running node's --addr in place of --bucket", advice(r))

	r.Next.Before = [][]string{{"restore", "orders", "--from", "/my backup"}}
	r.Next.EarlierVersions = []offline.Location{{}}
	require.Regexp(t, `^first look for the store's earlier versions .*; if there are none: `+
		`first save .*: wpd restore orders --from '/my backup'; only then wpd cluster accept-loss$`, advice(r))
}

func TestACopyBetweenCloudsNamesObjectsAsTheirToolsDo(t *testing.T) {
	var out strings.Builder
	printNext(&out, output.Ink{}, &offline.Step{Text: "copy them", Copies: []offline.Copy{{
		From: offline.Location{Bucket: "gs://backup", Key: "chains/1/2"},
		To:   offline.Location{Bucket: "s3://wal?region=east&prefix=shop/", Key: "chains/1/2"},
	}}})
	require.Equal(t, "\nnext     copy them\n  from gs://backup/chains/1/2 to s3://wal/shop/chains/1/2\n", out.String())
}

func TestBackupsAreSearchedOnlyBeforeSomethingIsGivenUp(t *testing.T) {
	for _, c := range []struct {
		repair     offline.Repair
		live, want bool
	}{
		{offline.RepairAccept, true, true},
		{offline.RepairRecover, true, true},
		{offline.RepairCopy, false, false},
		{offline.RepairCheckpoint, true, false}, // a running node writes a new one
		{offline.RepairCheckpoint, false, true},
	} {
		require.Equal(t, c.want, needsBackup(&offline.Report{Live: c.live, Problems: []offline.Problem{{Repair: c.repair}}}), "%+v", c)
	}
}
