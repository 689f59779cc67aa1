package node_test

import (
	"archive/zip"
	"bytes"
	"context"
	"flag"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

var updateBucket = flag.Bool("update-bucket", false, "write the golden stateless bucket anew")

// goldenBucket was founded stateless, converted both ways, and left by a crash. Its last changes
// are only in records. It must not change, because feature level 6 is released.
const goldenBucket = "testdata/stateless-level6.zip"

func newGoldenBucket(t *testing.T) *statelessBucket {
	b := newStatelessBucket(t)
	in := b.start()
	in.put(t, "first", "1")
	in.kill()
	dir := t.TempDir()
	b.convert(dir, false)
	b.convert(dir, true)
	b.start().kill()
	in = b.start()
	in.fillMetadata(t)
	in.kill()
	return b
}

func writeGoldenBucket(t *testing.T, b *statelessBucket) {
	process := regexp.MustCompile(`"process":\{[^}]*\},`) // it names the machine
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	for _, key := range b.mem.Keys("") {
		object, _ := b.mem.Object(key)
		w, err := archive.Create(key)
		require.NoError(t, err)
		_, err = w.Write(process.ReplaceAll(object, nil))
		require.NoError(t, err)
	}
	require.NoError(t, archive.Close())
	require.NoError(t, os.WriteFile(goldenBucket, out.Bytes(), 0o644))
}

func TestGoldenStatelessBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		current := newGoldenBucket(t)
		if *updateBucket {
			writeGoldenBucket(t, current)
		}
		archive, err := zip.OpenReader(goldenBucket)
		require.NoError(t, err)
		defer func() { require.NoError(t, archive.Close()) }()
		b := newStatelessBucket(t)
		for _, f := range archive.File {
			object, err := fs.ReadFile(archive, f.Name)
			require.NoError(t, err)
			b.mem.Put(f.Name, object)
		}

		random := regexp.MustCompile(`[0-9a-f]{16,}`)
		for key, want := range map[string]string{
			fragment.ClusterKey:        `{"version":2,"cluster":"X","stateless":true}`,
			fragment.IncarnationKey(2): `{"version":1,"cluster":"X","incarnation":2,"identity":"n1-X","conversion":true,"nonce":"X"}`,
			fragment.IncarnationKey(3): `{"version":1,"cluster":"X","incarnation":3,"identity":"n1-X","stateless":true,"conversion":true,"nonce":"X"}`,
		} {
			for _, from := range []*statelessBucket{b, current} {
				object, _ := from.mem.Object(key)
				require.Equal(t, want+"\n", random.ReplaceAllString(string(object), "X"))
			}
		}
		b.requireWhole()
		in := b.start()
		in.requireFilled(t, wpd.TokenActive)
		in.put(t, "first", "2")
		require.Equal(t, []string{"1", "2"}, in.get(t, "first"))
		require.NoError(t, in.Close())
	})
}

func TestReleasesRefuseStatelessBuckets(t *testing.T) {
	testenv.FullOnly(t, "runs the released binaries")
	ctx := t.Context()
	use := func(c node.Config) {
		n, err := node.Open(ctx, c)
		require.NoError(t, err)
		(&instance{Node: n}).put(t, "new", "1")
		require.NoError(t, n.Close())
	}
	for _, release := range compat.Releases() {
		if release.Level(t) >= 6 { // it knows stateless nodes
			continue
		}
		t.Run(release.Name(), func(t *testing.T) {
			founded := "file://" + t.TempDir()
			use(node.Config{Bucket: founded, Stateless: true})

			dir := t.TempDir()
			converted := "file://" + t.TempDir()
			use(node.Config{Bucket: converted, DataDir: dir})
			_, err := node.Convert(ctx, node.ConvertConfig{Bucket: converted, DataDir: dir, Stateless: true})
			require.NoError(t, err)

			// This one has checkpoints that the release can read.
			data := release.Data(t)
			b := newStatelessBucket(t)
			report, err := b.tryRecover(ctx, node.RecoverConfig{Bucket: data.Bucket, Stateless: true, AcceptJournalLoss: true})
			require.NoError(t, err)
			require.Equal(t, fsm.LevelServed, report.FeatureLevel)

			for _, bucket := range []string{founded, converted, data.Bucket} {
				commands := [][]string{
					{"cluster", "recover", "--yes", "--data-dir", t.TempDir()},
					{"log", "create", "x", "--data-dir", t.TempDir()},
				}
				if bucket == data.Bucket {
					commands = append(commands,
						[]string{"cluster", "recover", "--yes", "--data-dir", data.DataDir},
						[]string{"cluster", "snapshot", "restore", data.Snapshot, "--yes", "--data-dir", t.TempDir()})
				}
				for _, args := range commands {
					before := filesOf(t, bucket)
					bounded, cancel := context.WithTimeout(ctx, 10*time.Minute)
					out, err := exec.CommandContext(bounded, release.Binary(t), append(args, "--bucket", bucket)...).CombinedOutput()
					require.NoError(t, bounded.Err())
					cancel()
					require.Error(t, err, "%v", args)
					require.Regexp(t, "newer|belongs to cluster", string(out))
					require.Equal(t, before, filesOf(t, bucket), "%v", args)
				}
			}
		})
	}
}

func filesOf(t *testing.T, bucket string) (all []string) {
	err := filepath.WalkDir(bucket[len("file://"):], func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			all = append(all, path)
		}
		return err
	})
	require.NoError(t, err)
	return all
}
