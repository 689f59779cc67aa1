// Command cluster embeds three nodes, which find each other by gossip. It appends an entry at one, and reads it at each.
// .ci/newer-libraries builds it in a module of its own.
package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

const anyPort = "127.0.0.1:0"

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: cluster DIRECTORY")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(dir string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	nodes, err := openCluster(ctx, dir)
	defer func() {
		for _, n := range nodes {
			if n != nil {
				err = errors.Join(err, n.Close())
			}
		}
	}()
	if err != nil {
		return err
	}
	if err := appendOrder(ctx, nodes[0].Client()); err != nil {
		return err
	}
	for _, n := range nodes {
		if err := printOrders(ctx, n.Client()); err != nil {
			return err
		}
	}
	return nil
}

// openCluster opens the nodes side by side, because each waits for the others. A node that has failed is nil.
func openCluster(ctx context.Context, dir string) ([]*node.Node, error) {
	free, err := net.Listen("tcp", anyPort)
	if err != nil {
		return nil, err
	}
	if err := free.Close(); err != nil {
		return nil, err
	}
	first := free.Addr().String()
	gossip := []string{first, anyPort, anyPort}
	nodes := make([]*node.Node, len(gossip))
	errs := make([]error, len(gossip))
	var all sync.WaitGroup
	for i := range nodes {
		name := fmt.Sprint("n", i+1)
		c := node.Config{
			Name: name, Bucket: "file://" + filepath.Join(dir, "bucket"), DataDir: filepath.Join(dir, name), Listen: anyPort,
			Cluster: node.Cluster{RaftListen: anyPort, GossipListen: gossip[i], Join: []string{first}, Expect: len(nodes)},
		}
		all.Go(func() { nodes[i], errs[i] = node.Open(ctx, c) })
	}
	all.Wait()
	return nodes, errors.Join(errs...)
}

func appendOrder(ctx context.Context, client *wpd.Client) error {
	log, err := client.Create(ctx, "orders", wpd.LogConfig{})
	if err != nil {
		return err
	}
	w, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	_, err = w.Append(ctx, []byte("order 1"))
	return errors.Join(err, w.Close())
}

func printOrders(ctx context.Context, client *wpd.Client) error {
	log, err := client.Log(ctx, "orders")
	if err != nil {
		return err
	}
	for e, err := range log.Read(ctx, wpd.Earliest, wpd.Linearizable()) {
		if err != nil {
			return err
		}
		fmt.Println(e.LSN, string(e.Data))
	}
	return nil
}
