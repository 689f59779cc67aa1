package examples_test

import (
	"context"
	"fmt"
	"os"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// Example_readmeEmbedded is README's program with an embedded, stateless node and a named producer.
func Example_readmeEmbedded() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "wpd-readme-")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()

	n, err := node.Open(ctx, node.Config{Bucket: "file://" + dir, Stateless: true})
	check(err) // your way to handle an error
	defer n.Close()
	orders, err := n.Client().CreateOrOpen(ctx, "orders", wpd.LogConfig{})
	check(err)
	w, err := orders.Writer(ctx, wpd.ProducerID("importer")) // after a crash, resume from w.Stored()
	check(err)
	lsn, err := w.Append(ctx, []byte("order 1")) // durable on return
	check(err)
	for e, err := range orders.Read(ctx, wpd.From(lsn)) {
		check(err)
		fmt.Println(e.LSN, string(e.Data))
	}
	// Output: 1 order 1
}

// Example_readmeDial has a copy of README's program, because a program of its own takes seconds to link.
// TestReadmeDial compares it with README.
func Example_readmeDial() {
	ctx := context.Background()
	n, err := node.Open(ctx, node.Config{Bucket: "mem://", Listen: "127.0.0.1:0"})
	check(err)
	defer func() { check(n.Close()) }()

	{
		client, err := wpd.Dial(ctx, n.Addr().String())
		check(err) // your way to handle an error
		defer client.Close()
		orders, err := client.CreateOrOpen(ctx, "orders", wpd.LogConfig{})
		check(err)
		w, err := orders.Writer(ctx)
		check(err)
		lsn, err := w.Append(ctx, []byte("order 1")) // durable on return
		check(err)
		for e, err := range orders.Read(ctx, wpd.From(lsn)) {
			check(err)
			fmt.Println(e.LSN, string(e.Data))
		}
	}

	orders, err := n.Client().Log(ctx, "orders")
	check(err)
	tail, err := orders.Tail(ctx)
	check(err)
	fmt.Println("the node's tail is", tail)
	// Output:
	// 1 order 1
	// the node's tail is 2
}
