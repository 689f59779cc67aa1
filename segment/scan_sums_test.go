package segment

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestSumCheckOfFragmentWithoutSum(t *testing.T) {
	check := func(last *fragment.Directory) (err error) {
		var c SumCheck
		for n := uint64(1); n <= fragment.SumEvery && err == nil; n++ {
			x := &Scanned{Directory: &fragment.Directory{}}
			if x.N, x.Kind = n, fragment.KindFragment; n == fragment.SumEvery {
				x.Directory = last
			}
			err = c.Next(x)
		}
		return err
	}
	require.ErrorContains(t, check(&fragment.Directory{}), "has no sum")
	require.NoError(t, check(&fragment.Directory{Recovered: &fragment.Recovered{Node: "n1", Boot: 1}}))

	large := &fragment.Directory{}
	for log := range fragment.LogID(100_000) {
		large.States = append(large.States, fragment.LogState{Log: log + 1, Attachment: fragment.Attachment(log + 1), End: 1})
	}
	require.NoError(t, check(large))
}
