// Command generate writes released.zip. It must be built from the released commit:
// see ../README.md.
//
//	generate write      fills the current directory, and exits without closing the node
//	generate pack FILE  packs the current directory into FILE
package main

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/compat"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal"
)

var (
	ctx    = context.Background()
	client *wpd.Client
	logs   = map[string]*compat.Log{}
)

func main() {
	switch {
	case len(os.Args) == 2 && os.Args[1] == "write":
		write()
	case len(os.Args) == 3 && os.Args[1] == "pack":
		var b bytes.Buffer
		w := zip.NewWriter(&b)
		check(w.AddFS(os.DirFS(".")))
		check(w.Close())
		check(os.WriteFile(os.Args[2], b.Bytes(), 0o644))
	default:
		log.Fatal("usage: generate write | generate pack FILE")
	}
}

func write() {
	// The first start ends cleanly, which seals its chains.
	n := open()
	create("orders", wpd.LogConfig{})
	create("trimmed", wpd.LogConfig{})
	create("dedicated", wpd.LogConfig{Dedicated: true})
	create("exclusive", wpd.LogConfig{Zone: "a"})
	create("empty", wpd.LogConfig{})
	create("deleted", wpd.LogConfig{})
	create("reused", wpd.LogConfig{})
	appendTo("deleted", 1, "")
	appendTo("reused", 1, "")
	appendToAll()
	remove("deleted")
	remove("reused")
	check(n.Close())

	// The second start never closes, so its chains stay open.
	n = open()
	create("reused", wpd.LogConfig{})
	appendTo("reused", 1, "")
	logs["orders"].Config.EntryBytesMax = 2 << 20
	check(handle("orders").Configure(ctx, func(c *wpd.LogConfig) { *c = logs["orders"].Config }))
	appendToAll()
	// The trim comes after a Raft snapshot, so a start needs both the snapshot and the log.
	for len(must(filepath.Glob("node/raft/snapshots/*[0-9]/state.bin"))) == 0 {
		time.Sleep(100 * time.Millisecond)
	}
	const first = 6 // within a batch
	check(handle("trimmed").Trim(ctx, first))
	logs["trimmed"].First, logs["trimmed"].Entries = first, logs["trimmed"].Entries[first-1:]

	var snapshot bytes.Buffer
	check(n.SaveSnapshot(ctx, &snapshot))
	check(os.WriteFile("metadata.snap", snapshot.Bytes(), 0o644))
	// The snapshot does not know of this entry, and no index covers it.
	appendTo("orders", 1, "importer")

	var all []*compat.Log
	for _, name := range slices.Sorted(maps.Keys(logs)) {
		all = append(all, logs[name])
	}
	check(os.WriteFile("logs.json", must(json.Marshal(all)), 0o644))
}

func open() *node.Node {
	n := must(node.Open(ctx, node.Config{
		// The data directory stores this URL, so it must not name a real directory.
		Bucket:          "file:///proc/self/cwd/bucket",
		DataDir:         "node",
		SnapshotEntries: 8,
		Log:             wal.Config{CutFragments: 32},
	}))
	client = n.Client()
	return n
}

func create(name string, config wpd.LogConfig) {
	l := must(client.Create(ctx, name, config))
	config = must(l.Info(ctx)).Config // with the defaults filled in
	logs[name] = &compat.Log{Name: name, ID: l.ID(), Config: config, First: 1, Producers: map[string]uint64{}}
}

func remove(name string) {
	check(client.Delete(ctx, name))
	delete(logs, name)
}

func handle(name string) *wpd.Log { return must(client.Log(ctx, name)) }

// appendToAll writes more than 64 fragments to the shared chain, so that it has a sum.
func appendToAll() {
	appendTo("orders", 20, "importer")
	appendTo("orders", 20, "importer", wpd.Compress(wpd.CodecS2))
	appendTo("orders", 20, "", wpd.Compress(wpd.CodecZstd))
	appendTo("trimmed", 4, "")
	appendTo("exclusive", 2, "", wpd.Exclusive())
	appendTo("dedicated", 4, "clicks", wpd.Compress(wpd.CodecZstd))
}

// appendTo appends batches of three entries and notes what the node acknowledged.
func appendTo(name string, batches int, producer string, options ...wpd.WriterOption) {
	l := logs[name]
	w := must(handle(name).Writer(ctx, append(options, wpd.ProducerID(producer))...))
	for range batches {
		text := []byte(strings.Repeat(fmt.Sprintf("%s %d ", name, len(l.Entries)), 50))
		entries := []wpd.Entry{
			{Data: text, Headers: []wpd.Header{{Key: "type", Value: []byte("text")}, {Key: "type", Value: []byte{0xff}}}},
			{Data: []byte{0, 0xff, byte(len(l.Entries))}},
			{},
		}
		ack := must(w.AppendBatch(ctx, entries))
		for i, e := range entries {
			e.LSN, e.Time = ack.From+wpd.LSN(i), ack.Time.UTC()
			l.Entries = append(l.Entries, e)
		}
		if producer != "" {
			l.Producers[producer] += uint64(len(entries))
		}
	}
	check(w.Close())
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
