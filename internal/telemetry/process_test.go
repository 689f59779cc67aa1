//go:build linux

package telemetry_test

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/telemetry"
)

func TestProcess(t *testing.T) {
	before := telemetry.ProcessCPU()
	for telemetry.ProcessCPU() == before { // time passes while we look
		runtime.Gosched()
	}
	now, peak := telemetry.ProcessRSS()
	require.Positive(t, now)
	require.GreaterOrEqual(t, peak, now)

	b := make([]byte, 64<<20)
	for i := range b {
		b[i] = 1
	}
	_, grown := telemetry.ProcessRSS()
	require.GreaterOrEqual(t, grown, int64(len(b)))
	runtime.KeepAlive(b)
}
