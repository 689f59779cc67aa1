package emptytarget

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestSearchGoesOnBesideAVolumeThatHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		testEnded := make(chan struct{})
		defer close(testEnded)
		dirs := slices.Concat([]string{"hangs"}, slices.Repeat([]string{"other"}, 100), []string{"copy"})
		began := time.Now()
		copies, err := readCopies(t.Context(), dirs, func(_ context.Context, dir string) *renamedCopy {
			switch dir {
			case "hangs":
				<-testEnded
			case "copy":
				return &renamedCopy{dir: dir}
			}
			return nil
		})
		require.ErrorContains(t, err, "1 of 102 directories")
		require.Equal(t, []renamedCopy{{dir: "copy"}}, copies)
		require.Equal(t, searchTimeout, time.Since(began))
	})
}
