package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestLogDeleteProducer(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		in := clitest.InputFile(t, "x\n")
		w.OK("append", "a", in, "--create", "--producer", "p")
		w.OK("append", "a", in, "--producer", "q")
		w.Fails(exit.Usage, "log", "delete-producer", "a")
		require.Contains(t, w.Fails(exit.NotFound, "log", "delete-producer", "a", "r"), "wpd log producers a")
		listed := w.OK("log", "producers", "a", "-o", "json")
		deleted := w.OK("log", "delete-producer", "a", "p", "-o", "json")
		require.Equal(t, listed, deleted+w.OK("log", "producers", "a", "-o", "json"))
		require.Equal(t, "deleted producer \"q\" of log a\n", w.OK("log", "delete-producer", "a", "q"))
	})
}

func TestProducerExpiryFlag(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		require.Contains(t, w.Fails(exit.Usage, "log", "create", "a", "--producer-expiry", "30s"), "at least a minute")
		require.Contains(t, w.OK("log", "create", "a", "--producer-expiry", "1h", "-o", "json"), `"producer_expiry_seconds":3600`)
		w.OK("log", "set", "a", "--zone", "z")
		require.Regexp(t, `(?m)^producer expiry +1h$`, w.OK("log", "show", "a"))
		require.NotContains(t, w.OK("log", "set", "a", "--producer-expiry", "0", "-o", "json"), "producer_expiry")

		w.OK("topic", "create", "t", "--partitions", "2")
		w.Fails(exit.Usage, "topic", "set", "t", "--producer-expiry", "30s")
		w.OK("topic", "set", "t", "--producer-expiry", "1h")
		w.OK("topic", "set", "t", "--zone", "z")
		require.Regexp(t, `(?m)^producer expiry +1h$`, w.OK("log", "show", "t~1"))
	})
}
