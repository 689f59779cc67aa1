package visibility

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

func TestGoldenBaseAttributes(t *testing.T) {
	file, err := os.ReadFile("testdata/base_attributes.json")
	require.NoError(t, err)
	golden := strings.TrimSpace(string(file))
	earlier := &fragment.Base{
		Log: 7, Key: fragment.KeyID{1}, Directory: 2, Tail: 3, From: 1, Start: 2, To: 20,
		Entries: 4, Bytes: 50, Appended: 60, Time: 70, Tombstones: 65, Dropped: 8,
	}
	require.Equal(t, golden, WithEarlierBase(LossAttributes([]fsm.Range{{From: 9, To: 10}, {From: 3, To: 5}}), earlier))
	require.Equal(t, earlier, EarlierBase(golden))
}
