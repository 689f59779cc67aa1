package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster"
)

// disk is a file system of the test's own, with the bucket and the data
// directories of all nodes.
type disk struct {
	t     *testing.T
	dir   string
	image string // of which it is mounted
}

// mount mounts it. It skips the test where that is not allowed.
func (d *disk) mount(args ...string) {
	d.t.Helper()
	out, err := exec.Command("mount", append(args, d.dir)...).CombinedOutput()
	if err != nil {
		d.t.Skipf("nothing can be mounted here: %v: %s", err, out)
	}
}

func (d *disk) unmount() {
	d.t.Helper()
	out, err := exec.Command("umount", d.dir).CombinedOutput()
	require.NoError(d.t, err, "%s", out)
}

// startCluster starts three nodes on the disk.
func (d *disk) startCluster(change func(cl *cluster)) *cluster {
	return newCluster(d.t, 3, func(cl *cluster) {
		cl.disk, cl.bucket, cl.enough = d.dir, connect.FileURL(filepath.Join(d.dir, "objects")), 2000
		if change != nil {
			change(cl)
		}
	})
}

// newExt4 is a disk that can lose its power: a file with an ext4, which orders
// data and metadata as little as it can.
func newExt4(t *testing.T) *disk {
	d := &disk{t: t, dir: t.TempDir(), image: filepath.Join(t.TempDir(), "image")}
	file, err := os.Create(d.image)
	require.NoError(t, err)
	require.NoError(t, file.Truncate(1<<30))
	require.NoError(t, file.Close())
	if out, err := exec.Command("mkfs.ext4", "-q", "-F", d.image).CombinedOutput(); err != nil {
		t.Skipf("power loss needs mkfs.ext4: %v: %s", err, out)
	}
	d.plug()
	t.Cleanup(d.unmount)
	return d
}

func (d *disk) plug() { d.mount("-o", "loop,data=writeback", d.image) }

// lose cuts the power off under all nodes, and starts them again on what the disk
// holds then. What was written and not synced is not there any more.
func (d *disk) lose(sc *scenario) {
	sc.Helper()
	canary := sc.canary(d.dir)
	top, err := os.Open(d.dir)
	require.NoError(sc, err)
	require.NoError(sc, unix.IoctlSetPointerInt(int(top.Fd()), ext4Shutdown, ext4NoLogFlush))
	require.NoError(sc, top.Close())
	for _, x := range sc.nodes {
		x.end() // it may have, by itself
	}
	d.unmount()
	d.plug()
	left, err := os.ReadFile(canary)
	require.NotEqual(sc, "not synced", string(left), "the disk has kept what was not synced: %v", err)
	sc.fault("power loss", 1)
	sc.launch(sc.all()...)
	sc.settle(exit.Unexpected, exit.Unknown)
}

// canary writes what is not synced, to a new file: ext4 starts to write at once what
// replaces the contents of an old one (its auto_da_alloc), and any sync of another
// file would complete that.
func (sc *scenario) canary(dir string) (path string) {
	sc.Helper()
	f, err := os.CreateTemp(dir, "canary-")
	require.NoError(sc, err)
	_, err = f.WriteString("not synced")
	require.NoError(sc, err)
	require.NoError(sc, f.Close())
	return f.Name()
}

// Of linux/ext4.h: from then on the file system writes nothing.
const (
	ext4Shutdown   = 0x8004587d
	ext4NoLogFlush = 2
)

// TestPowerLossOnDisk has all nodes and the bucket lose their power at a time, at
// random moments.
func TestPowerLossOnDisk(t *testing.T) {
	if !isolated(t) {
		return
	}
	d := newExt4(t)
	rnd := rand.New(rand.NewPCG(*seedFlag, 0))
	d.startCluster(nil).runScenario(t, "power loss", map[string]int{"power loss": 3}, func(sc *scenario) {
		for i := range 3 {
			sc.acked(1 + rnd.IntN(someEntries))
			large := sc.log(fmt.Sprintf("large-%d", i)) // such objects are written in another way
			sc.load(large, testcluster.Load{Anonymous: 1, BytesMax: 512 << 10, Rounds: 50}, sc.client)
			sc.ackedTo(large, 1+rnd.IntN(20))
			d.lose(sc)
		}
		sc.acked(someEntries)
	})
}

// TestFsyncFails has one in so many syncs of each thread fail, as on a disk that is
// about to die, and then the power goes off: what rested on them is not there, and
// must not have been acknowledged.
func TestFsyncFails(t *testing.T) {
	if !isolated(t) {
		return
	}
	strace, err := exec.LookPath("strace")
	if err != nil {
		t.Skipf("failing syncs need strace: %v", err)
	}
	if out, err := exec.Command(strace, "-qq", "-e", "inject=fsync:error=EIO:when=1", "true").CombinedOutput(); err != nil {
		t.Skipf("strace may not trace here: %v: %s", err, out)
	}
	d, calls, failing := newExt4(t), filepath.Join(t.TempDir(), "calls"), true
	cl := d.startCluster(func(cl *cluster) {
		cl.begin = func(i int, cmd *exec.Cmd) error {
			if i == 0 && failing { // with -D it is the node that is our child, not strace
				cmd.Args = append([]string{strace, "-D", "-f", "--seccomp-bpf", "-qq", "-A", "-o", calls,
					"-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:error=EIO:when=60+20", cmd.Path}, cmd.Args[1:]...)
				cmd.Path = strace
			}
			return cmd.Start()
		}
	})
	cl.runScenario(t, "syncs fail", map[string]int{"power loss": 3}, func(sc *scenario) {
		before := 0 // the first may have failed by now
		for round := range 3 {
			ended := 0
			sc.await("a sync to fail that the node can't do without", func() bool {
				ended += sc.supervise(exit.Unexpected, exit.Unknown)
				if ended == 0 && sc.tryWriter(sc.log("a")) > 0 { // it must have something to sync
					_ = sc.ask(func(ctx context.Context, a *client.Admin) error { // or the next time
						_, err := a.MoveLog(ctx, sc.log("a"), sc.nodes[0].name)
						return err
					})
				}
				return ended > 0
			})
			failed := injected(sc, calls)
			require.Greater(sc, failed, before)
			before = failed
			failing = round < 2 // the audit needs all nodes
			d.lose(sc)          // which is the restart that a directory needs whose sync has failed
		}
	})
}

// injected counts the calls that strace had fail.
func injected(sc *scenario, calls string) int {
	b, err := os.ReadFile(calls)
	require.NoError(sc, err)
	return strings.Count(string(b), "(INJECTED)")
}

// TestDiskFull fills the disk of the bucket, and that of the data directories, and
// then makes room again.
func TestDiskFull(t *testing.T) {
	if !isolated(t) {
		return
	}
	bucket, data := newTmpfs(t, "size=256m"), newTmpfs(t, "size=320m") // nodes want 256 MiB free
	cl := newCluster(t, 3, func(cl *cluster) { cl.disk, cl.bucket, cl.enough = data.dir, connect.FileURL(bucket.dir), 2000 })
	fill := func(what string, d *disk, metric string) {
		cl.runScenario(t, what, map[string]int{"full": 1}, func(sc *scenario) {
			makeRoom := d.fill(sc)
			sc.await("nodes to notice", func() bool {
				sc.supervise(exit.Limit)
				return slices.ContainsFunc(sc.serving(), func(i int) bool {
					noticed, err := sc.tryMetric(i, metric)
					return err == nil && noticed > 0
				})
			})
			makeRoom()
			sc.fault("full", 1)
			sc.settle(exit.Limit)
		})
	}
	fill("the bucket is full", bucket, "wpd_blobstore_creates_failing")
	fill("data directories are full", data, "wpd_cluster_disk_short")
}

func newTmpfs(t *testing.T, options string) *disk {
	d := &disk{t: t, dir: t.TempDir()}
	d.mount("-t", "tmpfs", "-o", options, "none")
	t.Cleanup(d.unmount)
	return d
}

// fill leaves no room at all, until makeRoom is called.
func (d *disk) fill(sc *scenario) (makeRoom func()) {
	sc.Helper()
	ballast := filepath.Join(d.dir, "ballast")
	f, err := os.Create(ballast)
	require.NoError(sc, err)
	for err == nil {
		_, err = f.Write(make([]byte, 1<<20))
	}
	require.ErrorIs(sc, err, unix.ENOSPC)
	return func() {
		require.NoError(sc, f.Close())
		require.NoError(sc, os.Remove(ballast))
	}
}
