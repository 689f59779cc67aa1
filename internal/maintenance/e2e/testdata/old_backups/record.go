// This program records backups.zip. It needs the source of release 0.8.0: see README.md.
package main

import (
	"archive/zip"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func main() {
	file := must(os.Create(os.Args[1]))
	archive := zip.NewWriter(file)
	record(archive, 2)
	record(archive, 5)
	must(must(archive.Create("time")).Write(must(time.Now().UTC().MarshalText())))
	check(archive.Close())
	check(file.Close())
}

func record(archive *zip.Writer, level uint64) {
	dir := must(os.MkdirTemp("", "backups"))
	defer os.RemoveAll(dir)
	c := node.Config{Store: blobstore.New(blobtest.NewMem(), blobstore.Options{}), DataDir: dir, MinFree: -1}
	c.Cluster.FoundingLevel = level
	c.GC.Interval = -1
	n := must(node.Open(ctx, c))
	configs := map[string]wpd.LogConfig{
		"hour": {RetentionAge: time.Hour}, "day": {RetentionAge: 24 * time.Hour}, "size": {RetentionBytes: 1}, "plain": {},
	}
	if level >= 5 {
		configs["table"] = wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true}}
	}
	for name, config := range configs {
		w := must(must(n.Client().Create(ctx, name, config)).Writer(ctx))
		for range 3 {
			must(w.AppendAsync(ctx, wpd.Keyed([]byte("k"), []byte("v"))).Wait(ctx))
		}
		check(w.Close())
	}
	backup := blobtest.NewMem()
	must(node.Backup(ctx, n, node.BackupConfig{ToStore: blobstore.New(backup, blobstore.Options{})}))
	for _, key := range backup.Keys("") {
		data, _ := backup.Object(key)
		must(must(archive.Create(fmt.Sprintf("level%d/%s", level, key))).Write(data))
	}
	check(n.Close())
}
