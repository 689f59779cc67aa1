package clitest

import (
	"math/rand/v2"
	"testing"
	"time"

	_ "github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest" // makes the shared coders of Kafka's batches outside any bubble
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const (
	// commandPause passes before and after each command on fake time. Otherwise the entries of two commands could
	// have the same time, and none would be older than a microsecond.
	commandPause = time.Millisecond
	// commandTimeMax interrupts a command that hangs. A node's timers would keep the fake clock running for ever.
	commandTimeMax = 10 * time.Minute
)

// OnFakeTime runs a test in a bubble, beside other tests. It gets a world without flags, on a new network in memory.
// The other worlds of the test must come from that one, for example by [World.Serve] or [World.At].
//
// The clock starts at the real time, so that released data and the times of files lie in the past.
// A testcluster.Cluster needs the clock of a plain bubble: use [OnHost] with it.
func OnFakeTime(t *testing.T, test func(t *testing.T, base *World)) {
	t.Helper()
	t.Parallel()
	now := time.Now().Round(0)
	bubble.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		network := testcluster.NewSwitch(rand.New(rand.NewPCG(1, 1)))
		test(t, OnHost(t, network.Host("127.0.0.1")))
	})
}

// OnHost returns a world without flags whose commands run on a host of a network in memory, such as that of a
// testcluster.Cluster. The test must run in a bubble.
func OnHost(t *testing.T, host *testcluster.Host) *World { return &World{T: t, host: host} }

// OnServer runs a test against a server, on fake time.
func OnServer(t *testing.T, test func(t *testing.T, w *World)) {
	t.Helper()
	OnFakeTime(t, func(t *testing.T, base *World) { test(t, base.NewServer()) })
}

// OnEmbedded runs a test against a node within each command, on fake time.
func OnEmbedded(t *testing.T, test func(t *testing.T, w *World)) {
	t.Helper()
	OnFakeTime(t, func(t *testing.T, base *World) { test(t, base.NewEmbedded(t.TempDir())) })
}

// Worlds runs a test with both OnEmbedded and OnServer.
func Worlds(t *testing.T, test func(t *testing.T, w *World)) {
	t.Parallel()
	t.Run("embedded", func(t *testing.T) { OnEmbedded(t, test) })
	t.Run("server", func(t *testing.T) { OnServer(t, test) })
}

// OnTopic runs a test against a server that has the topic t, on fake time. The server has no Kafka listener.
func OnTopic(t *testing.T, partitions string, test func(t *testing.T, w TopicWorld)) {
	t.Helper()
	OnServer(t, func(t *testing.T, w *World) { test(t, withTopic(w, partitions)) })
}
