package backupcmd

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/tools/restore"
)

func TestLostProducersFailARestore(t *testing.T) {
	require.NoError(t, shortfall(&restore.Report{As: "orders"}))
	err := shortfall(&restore.Report{As: "orders", ProducersLost: []string{"orders"}})
	require.ErrorContains(t, err, "producers of orders")
	code, _ := exit.Classify(err)
	require.Equal(t, exit.DataLoss, code)
}
