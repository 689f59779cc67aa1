//go:build unix

package e2e

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// A server that says nothing any more is given up after --patience, and what
// is open is said to be.
func TestAppendGivesUp(t *testing.T) {
	testenv.FullOnly(t, "waits for timeouts in real time")
	t.Parallel()
	d := clitest.NewDevServer(t)
	p := d.World.Start("append", "a", "--create", "-o", "json", "--patience", "5s", "--producer", "p")
	p.Send("one\n")
	require.Equal(t, clitest.Ack{FirstLSN: 1, Count: 1}, p.NextAck())
	d.Pause()
	p.Send("two\nthree\n")
	code, _ := p.End()
	require.Equal(t, exit.Unknown, code, p.Said())
	said := p.Said()
	require.Contains(t, said, "appended 1 entry, LSNs [1, 2)\n")
	require.Regexp(t, `[12] entr(y|ies) more may or may not be stored`, said)
	require.Contains(t, said, "with --resume\n")
	d.GoOn()
	d.OK("append", "a", clitest.InputFile(t, "one\ntwo\nthree\nfour\n"), "--producer", "p", "--resume")
	require.Equal(t, "one\ntwo\nthree\nfour\n", d.OK("read", "a"))
}

// The patience also bounds the wait for a partition that the command has not used yet.
func TestTopicAppendGivesUpOnANewPartition(t *testing.T) {
	testenv.FullOnly(t, "waits for timeouts in real time")
	t.Parallel()
	d := clitest.NewDevServer(t)
	d.OK("topic", "create", "t", "--partitions", "2")
	p := d.World.Start("topic", "append", "t", "--format", "json", "--keep-partitions", "-o", "json", "--patience", "3s")
	p.Send(`{"partition":0,"value":"one"}` + "\n")
	p.Line()
	d.Pause()
	p.Send(`{"partition":1,"value":"two"}` + "\n")
	code, _ := p.End()
	require.Equal(t, exit.Unknown, code, p.Said())
	require.Contains(t, p.Said(), "no answer within --patience")
}

// --timeout ends whatever goes on; what is known then decides the exit code.
func TestTimeout(t *testing.T) {
	testenv.FullOnly(t, "waits for timeouts in real time")
	t.Parallel()
	d := clitest.NewDevServer(t)
	start := time.Now()
	p := d.World.Start("append", "a", "--create", "-o", "json", "--timeout", "5s")
	p.Send("one\n")
	require.Equal(t, clitest.Ack{FirstLSN: 1, Count: 1}, p.NextAck())
	code, _ := p.End()
	require.Equal(t, exit.Unknown, code, p.Said())
	require.Contains(t, p.Said(), "appended 1 entry")
	require.Contains(t, p.Said(), "done in part")
	require.GreaterOrEqual(t, time.Since(start), 5*time.Second)
	p = d.World.Start("append", "a", "--timeout", "1s")
	code, _ = p.End()
	require.Equal(t, exit.Unavailable, code, "nothing was stored: %s", p.Said())
	require.Contains(t, d.Fails(exit.Unavailable, "tail", "a", "--timeout", "100ms"), "--timeout")

	d.Pause()
	said := d.Fails(exit.Unavailable, "log", "list", "--timeout", "300ms")
	require.Contains(t, said, d.Addr+": takes the connection, but does not answer")
	d.GoOn()
	d.OK("log", "list")
}

// An interrupt ends the command although the server says nothing; what is open
// then is said to be.
func TestAppendInterruptedWhileServerIsSilent(t *testing.T) {
	testenv.FullOnly(t, "waits for timeouts in real time")
	t.Parallel()
	d := clitest.NewDevServer(t)
	p := d.World.Start("append", "a", "--create", "-o", "json")
	p.Send("one\n")
	require.Equal(t, clitest.Ack{FirstLSN: 1, Count: 1}, p.NextAck())
	d.Pause()
	p.Send("two\n")
	require.Eventually(t, func() bool { return strings.Contains(p.Said(), "no acknowledgement for 5.00 s; trying on") }, 30*time.Second, 10*time.Millisecond)
	p.Signal(os.Interrupt)
	code, _ := p.End()
	require.Equal(t, exit.Interrupted, code, p.Said())
	require.Contains(t, p.Said(), "appended 1 entry, LSNs [1, 2)\n1 entry more may or may not be stored\nto go on: wpd read a --from 2 shows which")
}
