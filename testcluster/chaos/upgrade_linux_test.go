package chaos

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// TestWeatherVersions restarts a cluster under load, node by node, from the
// binary of the last commit whose code is another one to the present binary. Then
// it has the cluster meet a command of a version to come.
func TestWeatherVersions(t *testing.T) {
	testenv.FullOnly(t, "faults on real processes, in real time")
	t.Parallel()
	old, missing := previousBinary(t)
	present := clitest.Built(t)
	cl := newCluster(t, 3, func(cl *cluster) { cl.binary = cmp.Or(old, present) })
	if missing != "" {
		t.Run("rolling upgrade", func(t *testing.T) { t.Skip(missing) })
	} else {
		cl.runScenario(t, "rolling upgrade", map[string]int{"upgrade": 3}, func(sc *scenario) {
			sc.binary = present
			for _, i := range sc.up() {
				require.Equal(sc, old, sc.running(i))
				sc.stop(i)
				sc.acked(someEntries)
				sc.start(i)
				sc.whole()
				require.NotEqual(sc, old, sc.running(i))
				sc.fault("upgrade", 1)
				sc.acked(someEntries) // of both versions, until the last
			}
		})
	}
	t.Run("unknown command", func(t *testing.T) {
		cl.t = t
		cl.unknownCommand()
	})
}

// running is the path of the binary that a node runs.
func (cl *cluster) running(i int) string {
	cl.t.Helper()
	path, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", cl.nodes[i].life.cmd.Process.Pid))
	require.NoError(cl.t, err)
	return path
}

// previousBinary builds the last commit whose code is not the present one, or
// says why there is none.
func previousBinary(t *testing.T) (binary, missing string) {
	t.Helper()
	git := func(args ...string) (string, error) {
		cmd := exec.Command("git", append([]string{"-C", "../.."}, args...)...)
		cmd.Env = append(os.Environ(), "GIT_OPTIONAL_LOCKS=0") // leave the index alone
		out, err := cmd.Output()
		return strings.TrimSpace(string(out)), err
	}
	commits, err := git("rev-list", "--max-count=200", "HEAD")
	if err != nil {
		return "", fmt.Sprintf("no history here, so no previous commit to build: %v", err)
	}
	code := []string{"--", "*.go", "go.mod", ":(exclude)*_test.go", ":(exclude)testcluster"}
	for commit := range strings.Lines(commits) {
		commit = strings.TrimSpace(commit)
		if _, err := git(append([]string{"diff", "--quiet", commit}, code...)...); err == nil {
			continue // it has the same code
		}
		t.Logf("the previous version is commit %s", commit)
		return buildCommit(t, commit), ""
	}
	shallow, err := git("rev-parse", "--is-shallow-repository")
	return "", fmt.Sprintf("no commit with other code in the history that is here (shallow clone: %s, %v)", shallow, err)
}

func buildCommit(t *testing.T, commit string) string {
	t.Helper()
	dir := t.TempDir()
	sources := filepath.Join(dir, "sources.tar")
	for _, args := range [][]string{
		{"git", "-C", "../..", "archive", "-o", sources, commit},
		{"tar", "-xf", sources, "-C", dir},
		{"go", "build", "-C", dir, "-trimpath", "-buildvcs=false", "-o", "wpd-previous", "./cmd/wpd"},
	} {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%v: %s", args, out)
	}
	return filepath.Join(dir, "wpd-previous")
}

// unknownCommand has the cluster commit a command that no node knows. None goes
// on, at that moment or after a restart, and what is in the bucket is untouched.
func (cl *cluster) unknownCommand() {
	cl.kill(cl.up()...)
	// Two nodes are a majority. The one with the newest log must win their election.
	newest := cl.newestRaftLog()
	why := fmt.Sprintf("raft log entry %d: unknown command", cl.forge(newest))
	met := map[int]int{newest: 0, (newest + 1) % 3: 0}
	cl.await("each of two nodes to stop twice", func() bool {
		enough := true
		for i := range met {
			if cl.nodes[i].life == nil {
				cl.launch(i) // the other may not have heard that it is committed
			}
			life := cl.nodes[i].life
			select {
			case <-life.ended:
				require.Positive(cl.t, cl.ended(i).ExitCode(), life.said())
				require.Contains(cl.t, life.said(), why)
				met[i]++
			default:
			}
			enough = enough && met[i] >= 2
		}
		return enough
	})
	code, stdout, stderr := clitest.Run("verify", "--bucket", cl.bucket)
	require.Zero(cl.t, code, "%s\n%s", stdout, stderr)
}

// withRaftLog calls f with the entries of a node that does not run.
func (cl *cluster) withRaftLog(i int, f func(entries *bbolt.Bucket) error) {
	cl.t.Helper()
	db, err := bbolt.Open(filepath.Join(cl.nodes[i].dir, "raft", "raft.db"), 0o600, nil)
	require.NoError(cl.t, err)
	require.NoError(cl.t, db.Update(func(tx *bbolt.Tx) error { return f(tx.Bucket([]byte("logs"))) }))
	require.NoError(cl.t, db.Close())
}

// newestRaftLog is the node whose raft log ends last.
func (cl *cluster) newestRaftLog() (newest int) {
	cl.t.Helper()
	var most raft.Log
	for i := range cl.nodes {
		last := cl.lastOf(i)
		if last.Term > most.Term || last.Term == most.Term && last.Index > most.Index {
			newest, most = i, last
		}
	}
	return newest
}

func (cl *cluster) lastOf(i int) (last raft.Log) {
	cl.t.Helper()
	cl.withRaftLog(i, func(entries *bbolt.Bucket) error {
		_, stored := entries.Cursor().Last()
		return codec.NewDecoderBytes(bytes.Clone(stored), new(codec.MsgpackHandle)).Decode(&last)
	})
	return last
}

// forge appends an unknown command to a node's raft log, as a leader of a newer version
// would have.
func (cl *cluster) forge(i int) (index uint64) {
	cl.t.Helper()
	last := cl.lastOf(i)
	command := []byte{0x9a, 0x06, 0x00} // field 99, of no bytes
	sum := crc32.Checksum(command, crc32.MakeTable(crc32.Castagnoli))
	data := append(binary.LittleEndian.AppendUint32([]byte{1}, sum), command...)
	entry := raft.Log{Index: last.Index + 1, Term: last.Term, Type: raft.LogCommand, Data: data}
	var stored []byte
	require.NoError(cl.t, codec.NewEncoderBytes(&stored, new(codec.MsgpackHandle)).Encode(&entry))
	cl.withRaftLog(i, func(entries *bbolt.Bucket) error {
		return entries.Put(binary.BigEndian.AppendUint64(nil, entry.Index), stored)
	})
	return entry.Index
}
