// This program records copies.zip. It needs the source of release 0.8.0: see README.md.
package main

import (
	"archive/zip"
	"bytes"
	"context"
	"fmt"
	"os"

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

type keepOpen struct{ *blobtest.Mem }

func (keepOpen) Close() error { return nil }

func main() {
	file := must(os.Create(os.Args[1]))
	archive := zip.NewWriter(file)
	record(archive, "a seal", false, true, 0)
	record(archive, "a sealed chain that the copy lacks", true, true, 0)
	record(archive, "an open chain that the copy lacks", true, false, 0)
	record(archive, "a trim", false, false, 12)
	check(archive.Close())
	check(file.Close())
}

func record(archive *zip.Writer, name string, restartAtCopy, sealed bool, trim wpd.LSN) {
	mem := blobtest.NewMem()
	dir := must(os.MkdirTemp("", "level1"))
	defer os.RemoveAll(dir)
	start := func() *node.Node {
		c := node.Config{Store: blobstore.New(keepOpen{mem}, blobstore.Options{}), DataDir: dir, MinFree: -1}
		c.Cluster.FoundingLevel = 1
		return must(node.Open(ctx, c))
	}
	n := start()
	must(n.Client().Create(ctx, "a", wpd.LogConfig{}))
	put := func(from, to int) {
		w := must(must(n.Client().Log(ctx, "a")).Writer(ctx))
		for i := from; i < to; i++ {
			must(w.Append(ctx, fmt.Appendf(nil, "a-%d", i)))
		}
		check(w.Close())
	}

	put(0, 5)
	copied := mem.Clone()
	if restartAtCopy {
		check(n.Close())
		copied = mem.Clone()
		n = start()
	}
	put(5, 15)
	if trim > 0 {
		check(must(n.Client().Log(ctx, "a")).Trim(ctx, trim))
	}
	if sealed {
		check(n.Close())
		n = start()
	}
	var snapshot bytes.Buffer
	check(n.SaveSnapshot(ctx, &snapshot))

	must(must(archive.Create(name + "/metadata.snap")).Write(snapshot.Bytes()))
	for folder, bucket := range map[string]*blobtest.Mem{"/copy/": copied, "/original/": mem} {
		for _, key := range bucket.Keys("") {
			data, _ := bucket.Object(key)
			must(must(archive.Create(name + folder + key)).Write(data))
		}
	}
	check(n.Close())
}
