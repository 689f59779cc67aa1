package compat_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
)

// crashImages copies a release's data at each step of a start, as a kill would leave it, until the migration has ended.
type crashImages struct {
	t    *testing.T
	data compat.Data

	mu       sync.Mutex
	migrated bool
	images   []compat.Data
}

// step runs a write, and copies the data after it.
func (c *crashImages) step(write func() error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := write()
	if !c.migrated {
		c.images = append(c.images, c.copyData())
	}
	return err
}

func (c *crashImages) copyData() (image compat.Data) {
	b, err := json.Marshal(c.data)
	assert.NoError(c.t, err)
	from, to := filepath.Dir(strings.TrimPrefix(c.data.Bucket, "file://")), c.t.TempDir()
	assert.NoError(c.t, os.CopyFS(to, os.DirFS(from)))
	assert.NoError(c.t, json.Unmarshal([]byte(strings.ReplaceAll(string(b), from, to)), &image))
	return image
}

// steppedStore makes each change of a bucket a step.
type steppedStore struct {
	blobstore.Raw
	images *crashImages
}

func (s steppedStore) Create(ctx context.Context, key string, parts [][]byte) error {
	return s.images.step(func() error { return s.Raw.Create(ctx, key, parts) })
}

func (s steppedStore) Delete(ctx context.Context, key string) error {
	return s.images.step(func() error { return s.Raw.Delete(ctx, key) })
}

func nodeConfig(data compat.Data) node.Config {
	c := node.Config{Bucket: data.Bucket, DataDir: data.DataDir, Stateless: data.Stateless, MinFree: -1, GC: node.GCConfig{Interval: -1}}
	c.Encryption = node.EncryptionConfig{KeyStore: data.KeyStore, MasterKeyFile: data.MasterKey}
	return c
}

// imagesOfMigration starts a node on data, and returns what a kill after each of its writes would have left.
func imagesOfMigration(t *testing.T, data compat.Data) []compat.Data {
	t.Helper()
	bucket, err := drivers.Open(t.Context(), data.Bucket, blobstore.Options{})
	require.NoError(t, err)
	defer bucket.Close()
	images := &crashImages{t: t, data: data}
	c := nodeConfig(data)
	c.Store = blobstore.New(steppedStore{bucket.Raw(), images}, blobstore.Options{})
	defer c.Store.Close()
	c.Write = images.step
	c.Migrated = func(string) {
		images.mu.Lock()
		defer images.mu.Unlock()
		images.migrated = true
	}
	n, err := node.Open(t.Context(), c)
	require.NoError(t, err)
	require.NoError(t, n.Close())
	require.True(t, images.migrated)
	return images.images
}

func newestCheckpoint(t *testing.T, url string) *fsm.State {
	t.Helper()
	bucket, err := drivers.Open(t.Context(), url, blobstore.Options{})
	require.NoError(t, err)
	defer bucket.Close()
	state, damage, err := checkpoint.Newest(t.Context(), bucket)
	require.NoError(t, err)
	require.NoError(t, damage)
	require.NotNil(t, state)
	return state
}

func TestMigrationIsKilledAtEveryStep(t *testing.T) {
	t.Parallel()
	for name, data := range map[string]compat.Data{"level 1": compat.ReleasedData(t), "stateless at level 6": compat.Releases()[4].StatelessData(t)} {
		t.Run(name, func(t *testing.T) {
			var unfinished, finished int
			for _, image := range imagesOfMigration(t, data) {
				c := nodeConfig(image)
				migrates := false
				c.Migrated = func(string) { migrates = true }
				n, err := node.Open(t.Context(), c)
				require.NoError(t, err)
				for i := range image.Logs {
					log, err := n.Client().Log(t.Context(), image.Logs[i].Name)
					require.NoError(t, err)
					requireLog(t, log, &image.Logs[i])
				}
				require.NoError(t, n.Close())

				state := newestCheckpoint(t, image.Bucket)
				require.Equal(t, fsm.LevelServed, state.Cluster().Feature)
				require.NotZero(t, state.TrashWindow())
				if migrates {
					unfinished++
				} else {
					finished++
				}
			}
			require.Greater(t, unfinished, 0, "some kills come before the end")
			require.Greater(t, finished, 0, "and the last one comes after it")
		})
	}
}

func TestCommandSaysThatItHasMigrated(t *testing.T) {
	t.Parallel()
	data := compat.ReleasedData(t)
	list := func() string {
		said, err := command(current(t), nil, "log", "list", "--bucket", data.Bucket, "--data-dir", data.DataDir).CombinedOutput()
		require.NoError(t, err, "%s", said)
		return string(said)
	}
	require.Regexp(t, "raised the feature level from 1 to 8.*turned the trash on", list())
	require.NotContains(t, list(), "feature level")
}

// The third node of 0.2.0 never comes back. Entries that only the journals hold must survive its removal.
func TestClusterWaitsForAnOldMemberUntilItIsRemoved(t *testing.T) {
	t.Parallel()
	const anyPort = "127.0.0.1:0"
	data := compat.Releases()[1].Data(t)
	first := server{grpc: freeAddress(t, anyPort), http: freeAddress(t, anyPort)}
	join := freeAddress(t, anyPort)
	await := startMembers(t, anyPort, join, dataDirs(data)[:2], writerArgs(anyPort, data), "--listen", first.grpc, "--http-listen", first.http)

	const reason = "waits for the members that run an older version: n3."
	awaitUnready(t, first, reason)
	for _, args := range [][]string{{"log", "create", "new"}, {"cluster", "upgrade"}} {
		said, err := command(current(t), []string{"WPD_ADDR=" + first.grpc}, slices.Concat(args, []string{"--timeout=2s"})...).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(said), reason, args)
	}

	// A new node would get no vote, so it must not look like a replacement, also after a restart.
	newcomer := slices.Concat(writerArgs(anyPort, data), []string{"--data-dir", t.TempDir(), "--node-id=n4",
		"--raft-listen", anyPort, "--gossip-listen", anyPort, "--join", join, "--lease-ttl=10s", "--end-with-stdin=false"})
	for range 2 {
		said, err := runAtMost(t, time.Minute, command(current(t), nil, newcomer...))
		require.EqualError(t, err, "exit status 4", said)
		require.Contains(t, said, "takes no new node while these members run an older version: n3.")
	}

	first.wpd(t, "cluster", "remove", "n3", "--yes")
	s := await()
	ready, stop := startNode(t, current(t), true, newcomer)
	require.NotZero(t, <-ready, "the same data directory joins after the migration")
	stop()
	s.wpd(t, "cluster", "remove", "n4", "--yes")
	require.True(t, slices.ContainsFunc(data.Logs, func(l compat.Log) bool { return l.Config.Durability == wpd.DurabilityJournal }))
	useData(t, s, data)
	upgrade(t, s, data)
}

// runAtMost runs a command that should end by itself, and kills it after the limit.
func runAtMost(t *testing.T, limit time.Duration, cmd *exec.Cmd) (said string, _ error) {
	t.Helper()
	var out strings.Builder
	cmd.Stderr = &out
	require.NoError(t, cmd.Start())
	kill := time.AfterFunc(limit, func() { assert.NoError(t, cmd.Process.Kill()) })
	defer kill.Stop()
	err := cmd.Wait()
	return out.String(), err
}

// awaitUnready waits until a node gives a reason for not being ready.
func awaitUnready(t *testing.T, s server, reason string) {
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		answer, err := http.Get("http://" + s.http + "/readyz")
		require.NoError(t, err)
		defer answer.Body.Close()
		body, err := io.ReadAll(answer.Body)
		require.NoError(t, err)
		require.Equal(t, http.StatusServiceUnavailable, answer.StatusCode)
		require.Contains(t, string(body), reason)
	}, 2*time.Minute, 20*time.Millisecond)
}

// Each old node is killed, and starts again with this version. The old command appends after each step.
func TestOldNodesServeUntilTheLastIsReplaced(t *testing.T) {
	testenv.FullOnly(t, "builds released binaries")
	const anyPort = "127.0.0.1:0"
	for _, r := range []compat.Release{compat.Releases()[0], compat.Releases()[5]} {
		t.Run(r.Name(), func(t *testing.T) {
			old, dir := r.Binary(t), t.TempDir()
			nodes := make([]server, 3)
			args := make([][]string, len(nodes))
			gossip := []string{freeAddress(t, anyPort), freeAddress(t, anyPort), freeAddress(t, anyPort)}
			readies := make([]<-chan server, len(nodes))
			stops := make([]func(), len(nodes))
			for i := range nodes {
				name := fmt.Sprintf("n%d", i+1)
				nodes[i] = server{grpc: freeAddress(t, anyPort), http: freeAddress(t, anyPort)}
				args[i] = []string{
					"serve", "--bucket", "file://" + filepath.Join(dir, "bucket"), "--data-dir", filepath.Join(dir, name), "--node-id", name,
					"--listen", nodes[i].grpc, "--http-listen", nodes[i].http, "--raft-listen", freeAddress(t, anyPort),
					"--gossip-listen", gossip[i], "--join", strings.Join(gossip, ","), "--bootstrap-expect=3", "--min-free=1", "--log-format=json",
				}
				readies[i], stops[i] = startNode(t, old, true, args[i])
			}
			awaitMembers(t, readies, stops)

			last := nodes[len(nodes)-1]
			var want []string
			appendLine := func(binary string) {
				want = append(want, fmt.Sprint("line ", len(want)))
				cmd := command(binary, []string{"WPD_ADDR=" + last.grpc}, "append", "lines", "--create")
				cmd.Stdin = strings.NewReader(want[len(want)-1] + "\n")
				said, err := cmd.CombinedOutput()
				require.NoError(t, err, "%s", said)
			}
			for i := range nodes {
				appendLine(old)
				stops[i]()
				readies[i], stops[i] = startNode(t, current(t), true, args[i])
				if i < len(nodes)-1 {
					awaitUnready(t, nodes[i], "n3. The cluster has feature level")
				}
			}
			s := awaitMembers(t, readies, stops)
			appendLine(current(t))
			require.Equal(t, strings.Join(want, "\n")+"\n", s.wpd(t, "read", "lines"))
			upgrade(t, s, compat.Data{Level: r.Level(t)})
		})
	}
}
