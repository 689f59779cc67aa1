package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/testcluster/crash"
	"github.com/wpd-io/wpd/wal"
)

// The environment of a process that is recorded.
const (
	dirEnv  = "WPD_CRASH_DIR"  // of its node and its bucket
	pastEnv = "WPD_CRASH_PAST" // a file: the ledger of earlier lives
	runEnv  = "WPD_CRASH_RUN"
	lifeEnv = "WPD_CRASH_LIFE"
	sickEnv = "WPD_CRASH_SICK" // set: a sync fails
	restEnv = "WPD_CRASH_REST" // how long the node rests after its work; empty: not at all
)

// recordedLife is what a recorded process does: a node that opens, works and closes.
func recordedLife(t *testing.T, dir string) {
	run, err := strconv.ParseUint(os.Getenv(runEnv), 10, 64)
	require.NoError(t, err)
	life, err := strconv.Atoi(os.Getenv(lifeEnv))
	require.NoError(t, err)
	past, err := os.ReadFile(os.Getenv(pastEnv))
	require.NoError(t, err)
	sick, within := os.Getenv(sickEnv) != "", patience
	if sick {
		within = 2 * time.Second // a node that can't go on tries again and again
	}
	bubble.Test(t, func(t *testing.T) {
		words := &tap{to: os.NewFile(3, "words")}
		l := testcluster.NewLedger(run, words)
		require.NoError(t, l.Replay(t.Context(), bytes.NewReader(past)))
		words.open = true
		err := work(t, dir, load(l, life, 3), within)
		require.NoError(t, l.Err())
		if !sick {
			require.NoError(t, err)
			require.Greater(t, l.Entries(testcluster.Acknowledged), 20)
		}
	})
}

// tap is a writer that leads somewhere once it is open.
type tap struct {
	to   io.Writer
	open bool
}

func (w *tap) Write(b []byte) (int, error) {
	if !w.open {
		return len(b), nil
	}
	return w.to.Write(b)
}

// patience is how long anything may take, by the clock of its bubble.
const patience = 10 * time.Second

// work is one life of a node in good order, with a load on it.
func work(t *testing.T, dir string, c testcluster.Load, within time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	w, closeWorld, err := worldIn(dir)
	if err != nil {
		return err
	}
	w.Config.CloseTimeout = within
	p, err := open(ctx, w, nil)
	if err != nil {
		return errors.Join(err, closeWorld())
	}
	// A log with a chain of its own; if it is there, this changes nothing.
	_, err = p.Client().Create(ctx, c.Logs[1], wpd.LogConfig{Dedicated: true})
	if errors.Is(err, wpd.ErrExists) {
		err = nil
	}
	err = errors.Join(err, c.Run(ctx, p.Client()))
	if rest, set := os.LookupEnv(restEnv); set {
		d, bad := time.ParseDuration(rest)
		err = errors.Join(err, bad)
		wait(t.Context(), d)
	}
	return errors.Join(err, p.Stop(), closeWorld())
}

// worldIn is a node and its bucket, below one directory.
func worldIn(dir string) (*testcluster.World, func() error, error) {
	b, err := filebucket.Open(filepath.Join(dir, "objects"))
	if err != nil {
		return nil, nil, err
	}
	return &testcluster.World{Raw: b, Dir: filepath.Join(dir, "node"), Config: node.Config{Log: small()}}, b.Close, nil
}

// small are settings that make chains of many small fragments and segments.
func small() wal.Settings {
	return wal.Settings{Window: 4, FragmentBytes: 64 << 10, CutFragments: 8}
}

// open opens a node. each, if not nil, is called for its requests to the store.
func open(ctx context.Context, w *testcluster.World, each func(blobtest.Op)) (*testcluster.Proc, error) {
	p := w.Proc()
	p.Faults.Hook(func(ctx context.Context, op blobtest.Op) error {
		if each != nil {
			each(op)
		}
		wait(ctx, latency(op))
		return nil
	})
	return p, p.Open(ctx)
}

// latency is how long a request takes, by the clock of its bubble.
func latency(op blobtest.Op) time.Duration { return time.Duration(1+op.N%7) * time.Millisecond }

func wait(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// load has large entries in every second life: large objects are written in another way.
func load(l *testcluster.Ledger, life, rounds int) testcluster.Load {
	return testcluster.Load{
		Ledger: l, Logs: []string{"a", "b"}, Trim: life%2 == 1, Anonymous: 1, Named: 1, Exclusive: true, Conditional: true,
		Rounds: rounds, InFlight: 8, Seed: l.Run, Life: life, BytesMax: []int{400 << 10, 200}[life%2],
	}
}

// record runs a life in a process of its own, on what is in dir.
func record(t *testing.T, dir string, run uint64, life int, past []byte, failSync int) *recording {
	t.Helper()
	aside := t.TempDir()
	out, err := os.Create(filepath.Join(aside, "output"))
	require.NoError(t, err)
	defer out.Close() //nolint:errcheck // what it says is for people
	words, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer words.Close() //nolint:errcheck // it leads nowhere
	require.NoError(t, os.WriteFile(filepath.Join(aside, "past"), past, 0o600))
	cmd := exec.Command(os.Args[0], "-test.run=^TestCrashPoints$", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), dirEnv+"="+dir, pastEnv+"="+filepath.Join(aside, "past"),
		fmt.Sprintf("%s=%d", runEnv, run), fmt.Sprintf("%s=%d", lifeEnv, life))
	if failSync > 0 {
		cmd.Env = append(cmd.Env, sickEnv+"=1")
	}
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = out, out, []*os.File{words}
	r, err := crash.Record(cmd, dir, failSync)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	if err != nil {
		said, _ := os.ReadFile(out.Name())
		t.Fatalf("%v\n%s", err, said)
	}
	r.Found = append(r.Found, crash.Op{Kind: crash.Say, Data: past})
	return &recording{r, sync.OnceValue(func() string { return keep(r) })}
}

// recording is one that can be kept for another run: in a file, whose name keep
// returns.
type recording struct {
	*crash.Recording
	keep func() string
}

func keep(r *crash.Recording) string {
	f, err := os.CreateTemp("", "wpd-crash-*.recording")
	if err == nil {
		err = errors.Join(f.Close(), r.Save(f.Name())) // which writes it anew
	}
	if err != nil {
		return fmt.Sprintf("(it is lost: %v)", err)
	}
	return f.Name()
}

// goOn opens a node on what a crash has left, works a little, and holds all that
// is read back, through the node and from the bucket alone, against the ledger.
func goOn(t *testing.T, l *testcluster.Ledger, w *testcluster.World, each func(blobtest.Op)) error {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	p, err := open(ctx, w, each)
	if err != nil {
		return err
	}
	c := load(l, lastLife, 1)
	if err := c.Run(ctx, p.Client()); err != nil {
		return errors.Join(err, p.Stop())
	}
	err = audit(ctx, l, c.AllLogs(), p)
	if err := errors.Join(err, p.Stop()); err != nil {
		return err
	}
	bucket := blobstore.New(w.Raw, blobstore.Options{})
	return testcluster.CheckBucket(ctx, bucket, c.AllLogs(), l, testcluster.Expect{AcknowledgedMin: 1})
}

// lastLife is the number of the life after a crash, in which all is checked.
const lastLife = 1000

func audit(ctx context.Context, l *testcluster.Ledger, names []string, p *testcluster.Proc) error {
	var all []testcluster.Contents
	for _, name := range names {
		log, err := testcluster.OpenLog(ctx, p.Client(), name)
		if err != nil {
			return err
		}
		c, err := testcluster.ReadBack(ctx, log, name, l)
		if err != nil {
			return err
		}
		all = append(all, c)
	}
	return testcluster.Check(l, all, testcluster.Expect{AcknowledgedMin: 1}).Err()
}
