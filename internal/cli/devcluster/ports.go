package devcluster

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

// These ports are below those that systems give to connections, so that a node finds its own again when it is started anew.
const firstPort, endPort = 20000, 32000

// nextPort goes round the ports, because one that nothing listens on may belong to a node that has yet to start. It
// begins at random, to avoid other processes.
var nextPort = struct {
	sync.Mutex
	number int
}{number: firstPort + rand.IntN(endPort-firstPort)}

// FreePorts finds n unused ports in a row. It returns none of them again before it has tried all others.
func FreePorts(n int) (first int, err error) {
	for range 100 {
		if first = takePorts(n); areFree(first, n) {
			return first, nil
		}
	}
	return 0, fmt.Errorf("no %d free ports in a row", n)
}

func takePorts(n int) (first int) {
	nextPort.Lock()
	defer nextPort.Unlock()
	first = nextPort.number
	if first+n > endPort {
		first = firstPort
	}
	nextPort.number = first + n
	return first
}

func areFree(first, n int) bool {
	for port := first; port < first+n; port++ {
		l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
		if err != nil {
			return false
		}
		_ = l.Close() // it was only to find out
	}
	return true
}
