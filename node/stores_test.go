package node_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/stores"
)

// bucketEnv is the URL of a bucket that the tests of this package are to stand
// on: nodes in bubbles, and those that are killed. Without it they have theirs in
// memory and on disk. By hand, for any store:
//
//	WPD_TEST_BUCKET='s3://NAME?region=…' go test ./node
const bucketEnv = "WPD_TEST_BUCKET"

// outside is the way to that bucket; nil: there is none.
var outside *stores.Outside

// askedForStore says whether a test of this process has asked for a store or a bucket.
var askedForStore atomic.Bool

// noStoreNeeded is what a process prints if it had a bucket that no test asked for.
const noStoreNeeded = "no test has used " + bucketEnv

// onStore runs tests, with outside open if there is to be one.
type onStore struct{ *testing.M }

func (m onStore) Run() int {
	if os.Getenv(bucketEnv) == "" {
		return m.M.Run()
	}
	outside = stores.NewOutside(64)
	defer outside.Close()
	code := m.M.Run()
	if !askedForStore.Load() {
		fmt.Println(noStoreNeeded)
	}
	return code
}

// killWithin is how long after its start a node is killed, at most: on a store
// that takes its time, it is to have acknowledged something by then.
func killWithin() time.Duration {
	if outside == nil {
		return 120 * time.Millisecond
	}
	return time.Second
}

// killBucket is the URL of the bucket of a node that is killed.
func killBucket(dir string) string {
	askedForStore.Store(true)
	url := os.Getenv(bucketEnv)
	if url == "" {
		return "file://" + filepath.Join(dir, "bucket")
	}
	sep := "?"
	if strings.Contains(url, sep) {
		sep = "&"
	}
	return url + sep + "prefix=" + strings.TrimPrefix(filepath.ToSlash(dir), "/") + "/"
}

// TestStores runs the tests of this package once more on each kind of store, the random
// ones with fewer cases. With -exhaustive it runs them in full; -kills is handed on,
// since what they leave takes long to read back there.
func TestStores(t *testing.T) {
	testenv.FullOnly(t, "runs every test of the package again")
	if os.Getenv(bucketEnv) != "" {
		t.Skip(bucketEnv + " is set: all tests are on that store already")
	}
	t.Run("file", func(t *testing.T) {
		t.Parallel()
		runAllOn(t, func(t testing.TB) string { return "file://" + t.TempDir() })
	})
	if !stores.Required() && !*exhaustive {
		t.Log("not on the three servers, which takes minutes: make test-stores does that")
		return
	}
	stores.Each(t, func(t *testing.T, s *stores.Server) { runAllOn(t, s.URL) })
}

// onStoreMin is how many tests must have used the store. The others are about several
// nodes, or about what no store has a part in.
const onStoreMin = 63

// onlyInMemory are not run again: they make tens of thousands of requests, and so have
// a store in memory whatever the environment names.
var onlyInMemory = []string{
	"TestCutsWithoutPause", "TestScrubRaisesNoFalseAlarm", "TestCommandsOutlastThrottling",
	"TestStatelessStartsOnCloud", "TestStatelessTakeoversOnCloud", "TestStatelessAppendsOnCloud", "TestStatelessIdleCost",
}

// needNoStore has the names of the tests that ran without asking for their store. They would
// do the same on the other kinds, which therefore skip them.
var needNoStore sync.Map

// runAllOn gives each test a process and a bucket: fake-gcs-server goes through all
// objects of a bucket for every request.
func runAllOn(t *testing.T, newBucket func(testing.TB) string) {
	names, err := exec.CommandContext(t.Context(), os.Args[0], "-test.list=^Test").Output()
	require.NoError(t, err)
	var with, without []string
	for name := range strings.FieldsSeq(string(names)) {
		if _, known := needNoStore.Load(name); known || slices.Contains(onlyInMemory, name) {
			continue
		}
		url := newBucket(t)
		out := runOn(t, url, name)
		switch {
		case used(t, url):
			with = append(with, name)
		case bytes.Contains(out, []byte(noStoreNeeded)):
			needNoStore.Store(name, true)
		default:
			without = append(without, name)
		}
	}
	t.Logf("%d tests used the store; these asked for it, and left no chain: %v", len(with), without)
	require.GreaterOrEqual(t, len(with), onStoreMin)
}

// runOn runs one test on a bucket, and returns its output.
func runOn(t *testing.T, url, name string) []byte {
	t.Helper()
	args := []string{"-test.short", "-test.timeout=10m", "-cuts=20", "-kills=3", "-every=60"}
	if *exhaustive {
		args = []string{"-test.timeout=1h", fmt.Sprintf("-kills=%d", *killsFlag)}
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], append(args, "-test.run=^"+name+"$")...)
	// Left alone, the race detector ends each process with a second of sleep.
	cmd.Env = append(os.Environ(), bucketEnv+"="+url, "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("%s: %v\n%s", name, err, out)
	}
	return out
}

// used says whether a node has written to a bucket.
func used(t *testing.T, url string) bool {
	b, err := drivers.Open(t.Context(), url, blobstore.Options{})
	require.NoError(t, err)
	defer b.Close() //nolint:errcheck // it was only read
	for key, err := range b.List(t.Context(), "", "") {
		require.NoError(t, err)
		if strings.Contains(key, "/"+fragment.ChainsPrefix()) {
			return true
		}
	}
	return false
}
