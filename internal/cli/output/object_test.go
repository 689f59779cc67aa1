package output

import (
	"fmt"
	"io"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestResultReportsAFailedWrite(t *testing.T) {
	cmd := &cobra.Command{}
	AddFlags(cmd)
	require.NoError(t, cmd.ParseFlags(nil))
	cmd.SetOut(fullDisk{})
	err := Result(cmd, nil, func(w io.Writer, _ Ink) error {
		fmt.Fprintln(w, "lost: LSNs 1 to 5")
		return nil
	})
	require.ErrorIs(t, err, syscall.ENOSPC)
}
