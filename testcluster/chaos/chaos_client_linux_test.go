package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
)

// loadEnv makes the test binary a client that appends to a log, as the JSON of a
// loadSpec says, until SIGTERM. The ledger's lines go to stdout.
const loadEnv = "WPD_TEST_LOAD"

type loadSpec struct {
	Addrs  string
	Run    uint64
	Load   testcluster.Load
	Secure credentials
}

func init() {
	if text := os.Getenv(loadEnv); text != "" {
		if err := runLoad(text); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
}

func runLoad(text string) error {
	var spec loadSpec
	if err := json.Unmarshal([]byte(text), &spec); err != nil {
		return err
	}
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	var client *wpd.Client
	for client == nil {
		var err error
		if client, err = wpd.Dial(ctx, spec.Addrs, spec.Secure.options()...); ctx.Err() != nil {
			return err
		}
	}
	spec.Load.Ledger = testcluster.NewLedger(spec.Run, os.Stdout)
	err := spec.Load.Run(ctx, client)
	_ = client.Close() // all outcomes are known
	return err
}

// chaosClient is a client in a process of its own, through all its lives. What
// it has noted outlives it.
type chaosClient struct {
	sc   *scenario
	log  string
	load testcluster.Load
	life *clientLife
}

type clientLife struct {
	cmd   *exec.Cmd
	said  bytes.Buffer
	meant atomic.Bool   // to end
	ended chan struct{} // closed once all that it noted is in the ledger
}

func newChaosClient(sc *scenario, log string, load testcluster.Load) *chaosClient {
	sc.ledgers[log] = testcluster.NewLedger(*seedFlag, nil)
	x := &chaosClient{sc: sc, log: log, load: load}
	x.start()
	sc.Cleanup(func() { x.signal(syscall.SIGKILL) })
	return x
}

// start begins the next life.
func (x *chaosClient) start() {
	x.sc.lives++
	load := x.load
	load.Logs, load.Life, load.Seed, load.Pause = []string{x.log}, x.sc.lives, *seedFlag, loadPause
	spec, err := json.Marshal(loadSpec{strings.Join(x.sc.addrs(x.sc.all()...), ","), *seedFlag, load, x.sc.secure})
	require.NoError(x.sc, err)
	file, err := os.OpenFile(filepath.Join(x.sc.dir, "ledger-"+filepath.Base(x.log)), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(x.sc, err)
	life := &clientLife{cmd: exec.Command(os.Args[0]), ended: make(chan struct{})}
	life.cmd.Env = append(os.Environ(), loadEnv+"="+string(spec))
	life.cmd.Stderr = &life.said
	life.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := life.cmd.StdoutPipe()
	require.NoError(x.sc, err)
	require.NoError(x.sc, life.cmd.Start())
	x.life = life
	ledger := x.sc.ledgers[x.log]
	go func() {
		defer close(life.ended)
		defer file.Close() //nolint:errcheck // for people
		err := ledger.Replay(context.Background(), io.TeeReader(out, file))
		if err := errors.Join(err, life.cmd.Wait()); err != nil && !life.meant.Load() {
			x.sc.failed(fmt.Errorf("client of %s: %w: %s", x.log, err, &life.said))
		}
	}()
}

// signal ends a life. Nothing that it had noted is lost.
func (x *chaosClient) signal(s syscall.Signal) *os.ProcessState {
	x.life.meant.Store(true)
	_ = x.life.cmd.Process.Signal(s) // it may be gone
	<-x.life.ended
	return x.life.cmd.ProcessState
}

func (x *chaosClient) kill() {
	state := x.signal(syscall.SIGKILL).Sys().(syscall.WaitStatus)
	require.Equal(x.sc, syscall.SIGKILL, state.Signal(), "client of %s: %s", x.log, &x.life.said)
}

// end has a client wait for all outcomes, and end.
func (x *chaosClient) end() {
	require.Zero(x.sc, x.signal(syscall.SIGTERM).ExitCode(), "client of %s: %s", x.log, &x.life.said)
}
