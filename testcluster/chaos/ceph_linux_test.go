package chaos

import (
	"crypto/rand"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// TestCephVersioning enables versioning while a writer is paused. Ceph RGW 16 then ignores the condition of creates, so
// the writer could replace the seal of its chain.
func TestCephVersioning(t *testing.T) {
	store := startCeph(t)
	cl := newCluster(t, 3, func(cl *cluster) {
		cl.bucket = store.url
		cl.enough = 3000
	})
	cl.runScenario(t, "versioning", map[string]int{"versioning": 1}, func(sc *scenario) {
		writer := sc.writer(sc.log("a"))
		sc.pause(writer)
		paused := time.Now()
		store.setVersioning(types.BucketVersioningStatusEnabled)
		sc.await("the lease to lapse", func() bool { return time.Since(paused) >= stopFor })
		sc.resume(writer)

		var stopped int
		sc.await("a node to stop", func() bool {
			stopped = slices.IndexFunc(sc.nodes, hasEnded)
			return stopped >= 0
		})
		require.Contains(sc, sc.nodes[stopped].life.said(), "suspend versioning")
		require.Equal(sc, exit.DataLoss, sc.ended(stopped).ExitCode())
		require.Contains(sc, sc.refuses(stopped), "suspend versioning")
		sc.fault("versioning", 1)

		sc.endAll()
		store.setVersioning(types.BucketVersioningStatusSuspended)
		store.clearVerdict()
		sc.start(sc.all()...)
		sc.ackedTo(sc.log("a"), someEntries)
	})
}

func hasEnded(x *clusterNode) bool {
	select {
	case <-x.life.ended:
		return true
	default:
		return false
	}
}

// TestCephQuota fills a bucket beyond its quota, and follows the advice of the errors.
func TestCephQuota(t *testing.T) {
	store := startCeph(t)
	cl := newCluster(t, 1, func(cl *cluster) { cl.bucket = store.url })
	w := &clitest.World{T: t, Flags: []string{"--addr", cl.nodes[0].grpc}}
	w.AppendNumbers("small", 1, 10)
	var big strings.Builder
	for big.Len() < 12<<20 {
		big.WriteString(rand.Text() + "\n")
	}
	w.OK("append", "--create", "big", clitest.InputFile(t, big.String()))

	store.setQuota("4M")
	code, _, stderr := w.Run("append", "big", "--timeout", "15s", clitest.InputFile(t, "more\n"))
	require.Equal(t, exit.Unknown, code, stderr)
	require.Contains(t, stderr, "quota")
	w.OK("log", "delete", "big", "--yes")
	w.OK("trash", "purge", "--all", "--yes")
	code, _, stderr = w.Run("gc", "run", "--wait", "--timeout", "3m")
	require.NotZero(t, code)
	require.Contains(t, stderr, "raise the bucket's quota by")
	_, stdout, _ := w.Run("gc", "status")
	require.Contains(t, stdout, "raise the bucket's quota by")
	cl.kill(0)
	said := cl.refuses(0)
	require.Contains(t, said, "raise the bucket's quota by")
	require.NotContains(t, said, "credentials")

	store.setQuota("260M")
	cl.start(0)
	w.OK("gc", "run", "--wait")
	store.setQuota("4M")
	w.AppendNumbers("small", 11, 10)
	w.RequireNumbers("small", 20)
	w.OK("verify")
}
