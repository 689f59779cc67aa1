package clustercmd

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

func TestNodesShowProblems(t *testing.T) {
	since := time.Date(2040, 1, 2, 3, 4, 5, 0, time.UTC)
	n := makeNodeJSON(&adminv1.Node{
		NodeId: "n2", GrpcAddr: "n2:7070", WrongAddress: true,
		Sick: &adminv1.SickNode{NodeId: "n2", Cause: "data_disk", Symptom: "its disk hangs", SinceMicros: since.UnixMicro()},
	})
	require.Contains(t, n.row(), "none, sick")
	require.Equal(t, []string{
		"n2 has been sick since " + since.Local().Format(time.DateTime) + ": its disk hangs",
		"n2 is not reached at n2:7070: another node answers there",
	}, n.problems())
	text, err := json.Marshal(n)
	require.NoError(t, err)
	require.Contains(t, string(text), `"sick":{"node":"n2","cause":"data_disk","symptom":"its disk hangs","since":"2040-01-02T03:04:05Z"},"wrong_address":true`)
	require.Empty(t, makeNodeJSON(&adminv1.Node{}).problems())
	require.Equal(t, []string{"n3 cannot use the bucket, and keeps its logs"}, makeNodeJSON(&adminv1.Node{NodeId: "n3", BucketFails: true}).problems())
}
