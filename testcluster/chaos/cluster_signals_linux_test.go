package chaos

import (
	"bytes"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"
)

// ended waits for the end of a node's process.
func (cl *cluster) ended(i int) *os.ProcessState {
	cl.t.Helper()
	x := cl.nodes[i]
	select {
	case <-x.life.ended:
	case <-time.After(waitMax):
		cl.t.Fatalf("%s does not end: %s", x.name, x.life.said())
	}
	state := x.life.cmd.ProcessState
	x.life, x.paused = nil, false
	return state
}

// end kills a node's process, if there is one.
func (x *clusterNode) end() {
	if x.life != nil {
		x.life.kill()
		x.life = nil
	}
}

// kill is kill -9, of several in one go.
func (cl *cluster) kill(which ...int) {
	cl.t.Helper()
	for _, i := range which {
		require.NoError(cl.t, cl.nodes[i].life.cmd.Process.Kill())
	}
	for _, i := range which {
		status := cl.ended(i).Sys().(syscall.WaitStatus)
		require.Equal(cl.t, syscall.SIGKILL, status.Signal())
	}
}

// stop ends a node in good order.
func (cl *cluster) stop(i int) {
	cl.t.Helper()
	life := cl.nodes[i].life
	require.NoError(cl.t, life.cmd.Process.Signal(syscall.SIGTERM))
	require.Zero(cl.t, cl.ended(i).ExitCode(), life.said())
}

// pause stops a node's process wherever it is, and resume lets it go on.
func (cl *cluster) pause(i int) {
	cl.t.Helper()
	x := cl.nodes[i]
	require.NoError(cl.t, x.life.cmd.Process.Signal(syscall.SIGSTOP))
	cl.await(x.name+" to be stopped", func() bool { return x.stands() })
	x.paused = true
}

func (cl *cluster) resume(i int) {
	cl.t.Helper()
	x := cl.nodes[i]
	require.True(cl.t, x.stands(), "%s was not stopped all the time", x.name)
	require.NoError(cl.t, x.life.cmd.Process.Signal(syscall.SIGCONT))
	x.paused = false
}

// stands reports whether a node's process is stopped.
func (x *clusterNode) stands() bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", x.life.cmd.Process.Pid))
	_, after, found := bytes.Cut(b, []byte(") "))
	return err == nil && found && after[0] == 'T'
}
