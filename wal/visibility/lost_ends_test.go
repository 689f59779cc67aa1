package visibility

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestEarlierEndsFitAndAreNeverTooHigh(t *testing.T) {
	const cleanings = 10 * endsMax
	var attributes string
	for i := 1; i <= cleanings; i++ {
		earlier := &fragment.Base{Log: fragment.LogID(i), To: fragment.LSN(10 * i), Time: fragment.Micros(i) * 1e6}
		attributes = WithEarlierEnds(WithEarlierBase("", earlier), attributes)
		require.LessOrEqual(t, len(attributes), attributesBytesMax)
	}
	require.Zero(t, EarlierEnd(attributes, 0))
	for i := 1; i <= cleanings; i++ {
		end := int(EarlierEnd(attributes, fragment.LogID(i)))
		require.LessOrEqual(t, end, 10*i)
		require.GreaterOrEqual(t, end, max(10, 10*(i-cleanings/4)), "for base %d", i)
	}
}
