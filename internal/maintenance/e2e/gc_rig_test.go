package e2e

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/logservice"
)

// rig is an embedded node on a file bucket whose requests are counted.
type rig struct {
	blobstore.Raw
	reads, lists, writes, readBytes, packBytes atomic.Int64

	b    *testing.B
	dir  string
	cfg  node.Config
	node *node.Node
}

// newRig opens a node without a scrub and, unless c asks for them, without background cycles.
func newRig(b *testing.B, c node.Config) *rig {
	r := &rig{b: b, dir: b.TempDir(), cfg: c}
	bucket, err := drivers.Open(b.Context(), "file://"+r.dir, blobstore.Options{})
	require.NoError(b, err)
	r.Raw = bucket.Raw()
	r.cfg.Store, r.cfg.DataDir, r.cfg.Log.ScrubBytesPerSec = blobstore.New(r, blobstore.Options{}), b.TempDir(), -1
	if c.GC.Interval == 0 {
		r.cfg.GC.Interval = -1
	}
	r.node, err = node.Open(b.Context(), r.cfg)
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, errors.Join(r.node.Close(), bucket.Close())) })
	return r
}

func (r *rig) Create(ctx context.Context, key string, parts [][]byte) error {
	r.writes.Add(1)
	if strings.HasPrefix(key, fragment.PacksPrefix()) {
		for _, p := range parts {
			r.packBytes.Add(int64(len(p)))
		}
	}
	return r.Raw.Create(ctx, key, parts)
}

func (r *rig) Delete(ctx context.Context, key string) error {
	r.writes.Add(1)
	return r.Raw.Delete(ctx, key)
}

func (r *rig) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := r.Raw.ReadRange(ctx, key, offset, length)
	r.reads.Add(1)
	r.readBytes.Add(int64(len(data)))
	return data, size, err
}

func (r *rig) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	r.lists.Add(1)
	return r.Raw.List(ctx, prefix, after)
}

func (r *rig) resetCounts() {
	for _, c := range []*atomic.Int64{&r.reads, &r.lists, &r.writes, &r.readBytes} {
		c.Store(0)
	}
}

// restart empties the caches, and resets the counts once the node is open again.
func (r *rig) restart() {
	require.NoError(r.b, r.node.Close())
	var err error
	r.node, err = node.Open(r.b.Context(), r.cfg)
	require.NoError(r.b, err)
	r.resetCounts()
}

// writers creates the logs log0, log1 and so on.
func (r *rig) writers(n int, c wpd.LogConfig) (all []*wpd.Writer) {
	for i := range n {
		log, err := r.node.Client().Create(r.b.Context(), fmt.Sprint("log", i), c)
		require.NoError(r.b, err)
		w, err := log.Writer(r.b.Context())
		require.NoError(r.b, err)
		all = append(all, w)
	}
	return all
}

func (r *rig) appendOneByOne(writers []*wpd.Writer, appends, size int) {
	data := make([]byte, size)
	for i := range appends {
		_, err := writers[i%len(writers)].Append(r.b.Context(), data)
		require.NoError(r.b, err)
	}
}

// appendToAll appends to all logs at once, and waits until that is durable.
func (r *rig) appendToAll(writers []*wpd.Writer, entries, size int) {
	data := make([]byte, size)
	for _, w := range writers {
		for range entries {
			w.AppendAsync(r.b.Context(), wpd.Entry{Data: data})
		}
	}
	for _, w := range writers {
		require.NoError(r.b, w.Flush(r.b.Context()))
	}
}

func (r *rig) collect() time.Duration {
	began := time.Now()
	if _, err := r.node.Client().Service().RunGC(r.b.Context(), logservice.EmptyingCycle); err != nil {
		r.b.Error(err)
	}
	return time.Since(began)
}

// read reads a whole log, and returns the number of its entries.
func (r *rig) read(name string) (n int) {
	log, err := r.node.Client().Log(r.b.Context(), name)
	require.NoError(r.b, err)
	for _, err := range log.Read(r.b.Context(), wpd.Earliest) {
		require.NoError(r.b, err)
		n++
	}
	return n
}

// entries counts what all logs retain.
func (r *rig) entries() (n int) {
	logs, _, err := r.node.Logs().List(r.b.Context(), logservice.Listing{AllowStale: true})
	require.NoError(r.b, err)
	for _, l := range logs {
		n += int(l.Tail - l.First)
	}
	return n
}

// disk returns the number of objects, and the size of files and directories in whole blocks of 4 KiB.
func (r *rig) disk() (objects int, bytes int64) {
	require.NoError(r.b, filepath.WalkDir(r.dir, func(_ string, d fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = d.Info()
		}
		if err == nil {
			bytes += (info.Size() + 4095) &^ 4095
			if !d.IsDir() {
				objects++
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // collected meanwhile
		}
		return err
	}))
	return objects, bytes
}
