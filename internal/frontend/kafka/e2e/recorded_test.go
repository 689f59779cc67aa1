package e2e

import (
	"archive/zip"
	"io/fs"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// recordedAt is when the recordings began, like every bubble. None took an hour.
var recordedAt = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// recording is what one node left at a low feature level. testdata/README.md lists the histories.
type recording struct {
	bucket, keys *blobtest.Mem
	dataDir      fs.FS
}

func loadRecording(t *testing.T, history string) recording {
	archive, err := zip.OpenReader("testdata/histories.zip")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, archive.Close()) })
	load := func(folder string) *blobtest.Mem {
		store := blobtest.NewMem()
		for _, file := range archive.File {
			if key, ok := strings.CutPrefix(file.Name, history+folder); ok {
				store.Put(key, must(fs.ReadFile(archive, file.Name)))
			}
		}
		return store
	}
	return recording{bucket: load("/bucket/"), keys: load("/keys/"), dataDir: must(fs.Sub(archive, history+"/node"))}
}

// start starts a node on the data, which migrates it. It must be called in a bubble. change may be nil.
func (r recording) start(t *testing.T, change func(*node.Config), opts ...testcluster.Option) *kafkatest.Cluster {
	time.Sleep(time.Until(recordedAt.Add(time.Hour)))
	var firstStart sync.Once
	return kafkatest.Start(t, 1, func(c *node.Config) {
		firstStart.Do(func() {
			if err := os.CopyFS(c.DataDir, r.dataDir); err != nil {
				t.Error(err)
			}
		})
		c.Encryption = node.EncryptionConfig{Store: blobstore.New(r.keys, blobstore.Options{}), MasterKey: []byte("the master key of a test cluster")}
		if change != nil {
			change(c)
		}
	}, append([]testcluster.Option{testcluster.WithStore(r.bucket)}, opts...)...)
}

// onRecorded is onOneNode for a node that starts on a recorded history.
func onRecorded(t *testing.T, history string, test func(*testing.T, *kafkatest.Cluster, *kafkatest.Conn)) {
	bubble.Test(t, func(t *testing.T) {
		c := loadRecording(t, history).start(t, nil)
		test(t, c, c.Conn(0))
	})
}
