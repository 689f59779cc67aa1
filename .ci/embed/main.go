// Command embed is a small program that embeds a node: it appends an entry and reads it.
// .ci/tags builds it with the build tags, and checks its size and its errors.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

func main() {
	var c node.Config
	flag.StringVar(&c.Bucket, "bucket", "mem://", "the bucket's URL")
	flag.StringVar(&c.DataDir, "data-dir", "", "the data directory")
	flag.StringVar(&c.Listen, "listen", "", "the gRPC address")
	flag.StringVar(&c.HTTPListen, "http-listen", "", "the HTTP address")
	flag.StringVar(&c.Kafka.Listen, "kafka-listen", "", "the Kafka address")
	flag.StringVar(&c.Encryption.KeyStore, "key-store", "", "the key store's URL")
	flag.StringVar(&c.Encryption.MasterKeyFile, "master-key-file", "", "the master key's file")
	flag.StringVar(&c.Encryption.MasterKeyURL, "master-key-url", "", "the master key's URL")
	where := flag.String("where", "", "the filter of the read")
	flag.Parse()
	if err := run(context.Background(), c, *where); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, c node.Config, where string) (err error) {
	n, err := node.Open(ctx, c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	log, err := n.Client().Create(ctx, "orders", wpd.LogConfig{})
	if err != nil {
		return err
	}
	w, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	_, err = w.Append(ctx, []byte("order 1"))
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	for e, err := range log.Read(ctx, wpd.Earliest, wpd.Where(where)) {
		if err != nil {
			return err
		}
		fmt.Println(e.LSN, string(e.Data))
	}
	return nil
}
