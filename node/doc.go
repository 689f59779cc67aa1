// Package node runs one wpd node. It opens the components in order and closes them
// in reverse. A program that embeds wpd needs this package and package wpd:
//
//	n, err := node.Open(ctx, node.Config{Bucket: "file:///data/objects", DataDir: "/data/node"})
//	...
//	defer n.Close()
//	log, err := n.Client().Create(ctx, "orders", wpd.LogConfig{})
//
// Config.Listen serves the log and admin APIs over gRPC. Config.HTTPListen serves
// metrics, health checks and profiles. Close refuses new work, finishes accepted
// work, flushes, and seals the chain.
//
// With Config.Cluster the node is part of a multi-node cluster. It accepts every call, and forwards
// it to the log's writer or to the leader where necessary. Close first hands over the node's logs
// and leadership, so the other nodes continue at once.
//
// The algorithms are in other packages: logs in wal, durability in segment, and
// membership in cluster.
package node
