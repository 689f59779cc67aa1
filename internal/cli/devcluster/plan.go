package devcluster

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// Plan describes a local cluster.
type Plan struct {
	Objects      string // the directory of the bucket; empty: objects in Dir
	Listen       string // the first node's gRPC address; all other ports follow from it
	Dir          string // holds the bucket and the data directories
	LogLevel     string
	Stateless    bool // for one node
	UnsafeBucket bool
	HTTPAPI      bool
	CORSOrigins  string
}

// Nodes returns n nodes that are not started yet, on ports PortSpacing apart. It creates a stateless node's bucket.
func (p Plan) Nodes(n int) ([]*Node, error) {
	host, port, err := net.SplitHostPort(p.Listen)
	if err != nil {
		return nil, err
	}
	first, err := strconv.Atoi(port)
	if err != nil || first == 0 || first+PortSpacing*n > 1<<16 {
		return nil, fmt.Errorf("--listen %s: several nodes need a port that their others follow from, for example %s", p.Listen, connect.AddrDefault)
	}
	if p.Stateless {
		if err := os.MkdirAll(p.bucket(), 0o750); err != nil {
			return nil, err
		}
	}
	at := func(i, k int) string { return net.JoinHostPort(host, strconv.Itoa(first+PortSpacing*i+k)) }
	var join []string
	for i := range n {
		join = append(join, at(i, 2))
	}
	nodes := make([]*Node, n)
	founders := strconv.Itoa(foundersOf(n))
	for i := range nodes {
		x := (&Node{Name: fmt.Sprintf("n%d", i+1), GRPC: at(i, 0), HTTP: at(i, 3)}).Again()
		x.Args = []string{
			"serve", "--node-id", x.Name, "--bucket", connect.FileURL(p.bucket()), "--listen", x.GRPC, "--http-listen", x.HTTP,
			"--allow-bench", "--log-level", p.LogLevel,
		}
		if p.Stateless {
			x.Args = append(x.Args, "--stateless")
		} else {
			x.Args = append(x.Args, "--data-dir", filepath.Join(p.Dir, x.Name), "--raft-listen", at(i, 1), "--gossip-listen", at(i, 2),
				"--join", strings.Join(join, ","), "--bootstrap-expect", founders)
		}
		if p.UnsafeBucket {
			x.Args = append(x.Args, exit.UnsafeFlag)
		}
		if p.HTTPAPI {
			x.Args = append(x.Args, "--http-api")
		}
		if p.CORSOrigins != "" {
			x.Args = append(x.Args, "--http-cors-origin", p.CORSOrigins)
		}
		nodes[i] = x
	}
	return nodes, nil
}

func (p Plan) bucket() string { return cmp.Or(p.Objects, filepath.Join(p.Dir, "objects")) }

// foundersOf is how many of n nodes found a cluster, and vote; the others join it.
func foundersOf(n int) int {
	switch {
	case n == 4:
		return 3 // of four voters three must live, too
	case n > 5:
		return 5
	}
	return n
}
