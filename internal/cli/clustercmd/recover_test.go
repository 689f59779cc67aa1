package clustercmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
)

// TestPublish: a name appears for bytes that are durable, or not at all.
func TestPublish(t *testing.T) {
	dir := t.TempDir()
	make := func(name string) *os.File {
		f, err := os.Create(filepath.Join(dir, name))
		require.NoError(t, err)
		_, err = f.WriteString(name)
		require.NoError(t, err)
		return f
	}
	path := filepath.Join(dir, "metadata")
	unsynced := make("unsynced")
	require.NoError(t, unsynced.Close())
	require.ErrorIs(t, publish(unsynced, path), os.ErrClosed)
	require.NoFileExists(t, path)
	one, two := make("one"), make("two")
	require.NoError(t, publish(one, path))
	require.ErrorIs(t, publish(two, path), os.ErrExist)
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "one", string(b))
	require.NoError(t, errors.Join(one.Close(), two.Close()))
}

// TestRunAdvice: a recovery is only to be run again where that helps.
func TestRunAdvice(t *testing.T) {
	for _, c := range []struct {
		err  error
		code int
		try  string
	}{
		{&recovery.AliveError{Nodes: []string{"n2 at 127.0.0.1:7080"}}, exit.Conflict, "stop them"},
		{errors.New("disk on fire"), exit.Unexpected, "run the same command again; if it had begun"},
		{&cluster.SnapshotError{}, exit.Conflict, "run the same command again; if it had begun"},
	} {
		code, try := exit.Classify(runAdvice(fmt.Errorf("recover: %w", c.err)))
		require.Equal(t, c.code, code, "%v", c.err)
		require.Contains(t, try, c.try)
	}
}

func TestReportNamesWhatIsGivenUp(t *testing.T) {
	var out strings.Builder
	require.NoError(t, printRecovery(&out, output.Ink{}, &adopt.Report{
		Base: "none", FeatureLevel: 8, TrashWindowReset: true, ClusterObjectLost: true,
		JournalsMissing: []string{"chain 4 has 0 intact journals"}, ChainsReindexed: []uint64{3}, StatesLost: []string{"orders"},
	}, node.RecoverConfig{}))
	for _, want := range []string{
		"wpd cluster upgrade raises it again", "the trash is empty and has the default window", "cluster.json is lost",
		"too few journals: chain 4", "lost indexes: .* chain 3", "state lost: log orders",
	} {
		require.Regexp(t, want, out.String())
	}
}

func TestReportSaysWhatALossDoesToConsumers(t *testing.T) {
	r := &adopt.Report{CommitsInDoubt: []string{"log t, the transaction from LSN 3 to 4"}}
	code, _ := exit.Classify(lossError(r, ""))
	require.Equal(t, exit.DataLoss, code)

	r.Lost = []adopt.LostRange{{Name: "kv", From: 5}}
	var out strings.Builder
	require.NoError(t, printRecovery(&out, output.Ink{}, r, node.RecoverConfig{}))
	for _, want := range []string{"perhaps committed: log t", "wpd group reset", "until the loss is repaired or accepted"} {
		require.Contains(t, out.String(), want)
	}
}
