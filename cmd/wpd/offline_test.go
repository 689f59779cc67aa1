package main

import (
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/logservice"
)

func TestOfflineCommandsOnCollectedBucket(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		root := t.TempDir()
		url := connect.FileURL(root)
		server := base.Serve(node.Config{Bucket: url, DataDir: t.TempDir(), Jobs: jobs.Held()})
		bucket := base.At("--bucket", url)
		keys := func(pattern string) (all []string) {
			paths, err := filepath.Glob(filepath.Join(root, pattern))
			require.NoError(t, err)
			require.NotEmpty(t, paths, pattern)
			for _, path := range paths {
				all = append(all, filepath.ToSlash(path[len(root)+1:]))
			}
			return all
		}
		server.OK("append", "orders", "--create", clitest.InputFile(t, "one\ntwo\nthree\n"))
		server.OK("append", "gone", "--create", clitest.InputFile(t, "x\n"))
		server.OK("log", "create", "empty", "--retention-age", "7d")
		server.OK("log", "trim", "orders", "--before", "2", "--yes")
		server.OK("log", "hold", "orders", "audit")
		server.OK("log", "delete", "gone", "--yes")
		_, stdout, stderr := bucket.Run("log", "list")
		require.Contains(t, stderr, "the bucket has no checkpoint")
		require.Contains(t, stdout, "gone")

		_, err := server.Node.Client().Service().RunGC(t.Context(), logservice.EmptyingCycle)
		require.NoError(t, err)
		manifests := keys("checkpoints/*")
		newest := manifests[len(manifests)-1]

		code, stdout, stderr := bucket.Run("log", "list")
		require.Zero(t, code, stderr)
		require.Contains(t, stderr, "as of "+newest)
		require.Regexp(t, `(?s)empty +3 +1 +1 +0 +- .*orders +1 +2 +4 +2 +- `, stdout)
		require.NotContains(t, stdout, "gone")
		for _, name := range []string{"empty", "orders"} {
			var got, want map[string]any
			require.NoError(t, json.Unmarshal([]byte(bucket.OK("log", "list", name, "-o", "json")), &got))
			require.NoError(t, json.Unmarshal([]byte(server.OK("log", "list", name, "-o", "json")), &want))
			for _, unknown := range []string{"bytes", "trimmed_bytes", "writer", "epoch", "closed", "last_append"} {
				delete(want, unknown)
			}
			want["checkpoint"] = newest
			require.Equal(t, want, got)
		}
		require.Equal(t, "two\nthree\n", bucket.OK("read", "orders"))
		require.Empty(t, bucket.OK("read", "empty"))
		bucket.Fails(exit.NotFound, "read", "gone")
		for _, w := range []*clitest.World{bucket, server} {
			require.Regexp(t, `(?s)bucket +whole\n.*newest +`+newest, w.OK("verify"))
		}

		pack, index, parts := keys("packs/*/*1")[0], keys("packs/*/*index-b")[0], keys("checkpoint-parts/*")
		part := parts[len(parts)-1]
		for key, want := range map[string]string{
			pack:   `(?s)pack 1 of chain 1.*"three"`,
			index:  `(?s)Objects that this compacted index keeps.*pack 1-\d+-1 `,
			newest: `(?s)checkpoint of incarnation 1 .*Cuts.*index-a.*Logs.*orders`,
			part:   `(?s)checkpoint of incarnation 1 .*Logs.*empty`,
		} {
			out := bucket.OK("inspect", key, "--entries")
			require.Regexp(t, want, out)
			require.Equal(t, out, server.OK("inspect", key, "--entries"))
			code, out, stderr = base.Run("inspect", filepath.Join(root, key), "--entries")
			require.Zero(t, code, stderr)
			require.Regexp(t, want, out)
		}
		require.Contains(t, bucket.OK("inspect", newest, "-o", "json"), `"name":"audit"`)

		require.NoError(t, os.WriteFile(filepath.Join(root, part), []byte("damaged"), 0o600))
		bucket.Fails(exit.DataLoss, "inspect", newest)
		bucket.Fails(exit.DataLoss, "verify")
		code, stdout, stderr = bucket.Run("read", "orders")
		require.Zero(t, code, stderr)
		require.Equal(t, "two\nthree\n", stdout)
		require.Contains(t, stderr, "the newest checkpoint is not used")

		for _, key := range manifests {
			require.NoError(t, os.Remove(filepath.Join(root, key)))
		}
		require.Contains(t, bucket.Fails(exit.DataLoss, "read", "orders"), "no checkpoint can be read")
		server.Fails(exit.DataLoss, "verify")
	})
}

// statelessWorld is a running stateless node, so that its chain has no seal.
type statelessWorld struct {
	*testing.T
	root           string
	node           *node.Node
	server, bucket *clitest.World
}

func newStatelessWorld(base *clitest.World) *statelessWorld {
	root := base.T.TempDir()
	server := base.Serve(node.Config{Bucket: connect.FileURL(root), Stateless: true, Jobs: jobs.Held()})
	return &statelessWorld{T: base.T, root: root, node: server.Node, server: server, bucket: server.Offline()}
}

// added returns the keys that match a pattern, and that a command has written.
func (w *statelessWorld) added(pattern string, args ...string) []string {
	before, err := fs.Glob(os.DirFS(w.root), pattern)
	require.NoError(w, err)
	w.server.OK(args...)
	after, err := fs.Glob(os.DirFS(w.root), pattern)
	require.NoError(w, err)
	after = slices.DeleteFunc(after, func(key string) bool { return slices.Contains(before, key) })
	require.NotEmpty(w, after, args)
	return after
}

// lose removes objects until the node is about to stop.
func (w *statelessWorld) lose(keys []string) {
	for _, key := range keys {
		path, aside := filepath.Join(w.root, key), filepath.Join(w.TempDir(), "object")
		require.NoError(w, os.Rename(path, aside))
		w.Cleanup(func() { require.NoError(w, os.Rename(aside, path)) })
	}
}

func TestListOfABucketNamesTheLogsWhoseEndIsLost(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		w := newStatelessWorld(base)
		entry := clitest.InputFile(t, "x\n")
		var objects [][]string
		for _, name := range []string{"m", "m", "m", "d", "d", "d"} {
			objects = append(objects, w.added("chains/*/[0-9a-f]*", "append", name, "--create", entry))
		}
		require.Regexp(t, `m +1 +1 +4 +3 `, w.bucket.OK("log", "list"))
		lost := slices.Concat(objects[1:4]...)
		w.lose(lost)

		w.bucket.Fails(exit.DataLoss, "read", "m")
		code, stdout, stderr := w.bucket.Run("log", "list")
		require.Equal(t, exit.DataLoss, code, stderr)
		require.Regexp(t, `(?s)d +2 +1 +4 +3 .*m +1 +1 +2\+ +1\+ `, stdout)
		require.Contains(t, stderr, "the end of m is unknown")
		for _, key := range lost {
			require.Contains(t, stderr, key)
		}

		code, stdout, _ = w.bucket.Run("log", "list", "m", "-o", "json")
		require.Equal(t, exit.DataLoss, code)
		var listed struct {
			Lost []string `json:"lost_at_end"`
		}
		require.NoError(t, json.Unmarshal([]byte(stdout), &listed))
		require.ElementsMatch(t, lost, listed.Lost)

		code, _, stderr = w.bucket.Run("log", "list", "d")
		require.Zero(t, code, "the end of d is known: %s", stderr)
		require.Contains(t, stderr, lost[0])
	})
}

func TestListOfABucketWithAMissingRecordUsesTheCheckpoint(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		w := newStatelessWorld(base)
		w.server.OK("log", "create", "a")
		_, err := w.node.Client().RunGC(t.Context())
		require.NoError(t, err)
		lost := w.added("metadata/[0-9a-f]*", "log", "create", "b")
		w.server.OK("log", "create", "c")
		w.lose(lost)

		code, _, stderr := w.bucket.Run("log", "list")
		require.Zero(t, code, stderr)
		require.Regexp(t, `(?s)warning: the stateless node's records of later changes are not used.*\nas of checkpoints/`, stderr)
		require.NotContains(t, stderr, "checkpoint is not used")
	})
}

func TestHelpOfAStatelessRecoverySaysThatItWritesToTheDataDirectory(t *testing.T) {
	t.Parallel()
	_, help, _ := clitest.Run("cluster", "recover", "--help")
	require.Regexp(t, `--data-dir is then optional[^.]*\. Except in a dry run, it is\s+still opened for writing`, help)
}
