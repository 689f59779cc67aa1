package exit

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
	"github.com/wpd-io/wpd/segment/indexstore"
)

func TestAnotherCycleIsAdvisedOnlyIfItCanHelp(t *testing.T) {
	for _, c := range []struct {
		err  error
		code int
		try  string
	}{
		{errors.New("the store is slow"), Unavailable, "try again"},
		{&wpd.DataLossError{From: 1, To: 2, Err: errors.New("gone")}, DataLoss, "wpd verify"},
		{indexstore.ErrEndLost, DataLoss, "wpd cluster recover"},
		{reserve.ErrQuota, Unavailable, "raise the bucket's quota by at least"},
		{wpd.ErrGCPaused, Unavailable, "wpd gc resume"},
		{wpd.ErrErased, Unavailable, "delete that log"},
		{wpd.ErrKey, Unavailable, "checks the key store"},
	} {
		code, try := Classify(AdviseCycle(fmt.Errorf("%w: %v", wpd.ErrUnavailable, c.err)))
		require.Equal(t, c.code, code, c.err)
		require.Contains(t, try, c.try, c.err)
	}
}
