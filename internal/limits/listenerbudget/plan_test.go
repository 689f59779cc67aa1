package listenerbudget

import (
	"testing"

	"github.com/stretchr/testify/require"
)

var defaults = Wants{Buffer: 96 << 20, Cache: 96 << 20, Prefetch: 64 << 20, GRPCClients: 1024, GRPCPeers: 256, GRPCTrials: 1024, HTTPRequests: 10_000}

func TestPlanFitsTheLimits(t *testing.T) {
	for _, kafka := range []int{0, 1024} {
		for _, http := range []int{0, 70, 10_000} {
			for _, memory := range []int64{256 << 20, 512 << 20, 700 << 20, 1 << 30, 1200 << 20, 2 << 30, 8 << 30} {
				for _, files := range []int{256, 1024, 4096, 65536} {
					w := defaults
					w.Memory, w.Files, w.HTTPRequests, w.KafkaConnections = memory, files, http, kafka
					p := Divide(w)
					sum := baseBytes + 2*w.Buffer + p.Cache + p.Prefetch + p.HTTPBodies + p.HTTPResponses + p.HTTPFetches + p.KafkaBytes + p.KafkaSessionBytes + 2*p.Spare +
						int64(p.HTTPRequests*httpConnectionBytes+p.KafkaConnections*kafkaConnectionBytes)
					require.LessOrEqual(t, sum, memory+p.Lacks, "%+v", w)
					require.Equal(t, memory < 512<<20, p.Lacks > 0, "%+v", w)
					if p.Spare > 0 {
						require.Greater(t, memory, int64(1<<30))
						require.Equal(t, w.Cache+w.Prefetch, p.Cache+p.Prefetch, "%+v", w)
					}
					open := p.GRPCClients + p.GRPCPeers + p.GRPCTrials + p.HTTPRequests + 2*p.HTTPSpare + p.KafkaConnections
					require.LessOrEqual(t, open, files*3/4, "%+v", w)
					require.Positive(t, min(p.GRPCClients, p.GRPCPeers, p.GRPCTrials, p.HTTPSpare))
					require.Equal(t, [2]bool{http > 0, kafka > 0}, [2]bool{p.HTTPRequests > 0, p.KafkaConnections > 0})
					if memory == 8<<30 && files == 65536 {
						require.Equal(t, [4]int64{w.Cache, 1024, int64(http), int64(kafka)},
							[4]int64{p.Cache, int64(p.GRPCClients), int64(p.HTTPRequests), int64(p.KafkaConnections)})
					}
				}
			}
		}
	}
}

// TestPlansOfTheDocs has the figures of docs/use/http.md.
func TestPlansOfTheDocs(t *testing.T) {
	type row struct{ cache, prefetch, bodies, requests int64 }
	for memory, want := range map[int64]row{0: {96, 64, 32, 10_000}, 512: {48, 16, 32, 1365}, 1024: {96, 64, 64, 8192}} {
		w := defaults
		w.Memory = memory << 20
		p := Divide(w)
		require.Equal(t, want, row{p.Cache >> 20, p.Prefetch >> 20, p.HTTPBodies >> 20, int64(p.HTTPRequests)})
	}
	w := defaults
	w.Files = 1024
	p := Divide(w)
	require.Equal(t, [2]int{288, 240}, [2]int{p.HTTPRequests, p.GRPCClients})
}

// TestSpareOfTheDocs has the figures behind "Throughput" in docs/reference/configuration.md.
func TestSpareOfTheDocs(t *testing.T) {
	w := defaults
	w.Memory, w.KafkaConnections = 2<<30, 4096
	require.EqualValues(t, 277, Divide(w).Spare>>20)
	w.HTTPRequests, w.KafkaConnections = 0, 0
	require.EqualValues(t, 512, Divide(w).Spare>>20)
}
