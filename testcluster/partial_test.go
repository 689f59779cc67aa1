package testcluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// A firewall stands between the writer of a journal log and one or both other nodes, for each port
// and direction. While it stands, some node is ready, and each node that says so can append.
func TestPartialFaults(t *testing.T) {
	testenv.FullOnly(t, "runs 36 clusters")
	n := 0
	for _, leader := range []int{0, 1} {
		for _, others := range [][]int{{1, 2}, {1}} {
			for _, ports := range []string{"grpc", "raft", "both"} {
				for _, way := range []string{"in", "out", "both"} {
					n++
					how := []Cutting{Stalled, Broken}[n%2]
					t.Run(fmt.Sprintf("n%d leads, %v, port %s, way %s, %v", leader+1, others, ports, way, how), func(t *testing.T) {
						inFailover(t, 3, leader, wpd.DurabilityJournal, func(x *failover) {
							x.firewall(how, others, ports, way)
							began := time.Now()
							time.Sleep(3 * leaseTTL / 2) // leases have expired, if the fault does that
							for err := x.appendAtAllReady(); err != nil; err = x.appendAtAllReady() {
								require.Less(x, time.Since(began), 8*leaseTTL, err)
								time.Sleep(leaseTTL / 4)
							}
						})
					})
				}
			}
		}
	}
}

// firewall cuts ports between node 0 and others. The way "in" is towards node 0.
func (x *failover) firewall(how Cutting, others []int, ports, way string) {
	cut := func(from, to int) {
		if ports != "raft" {
			x.cutPorts(how, []int{from}, x.Node(to).Addr())
		}
		if ports != "grpc" {
			x.cutPorts(how, []int{from}, x.Node(to).RaftAddr())
		}
	}
	for _, i := range others {
		if way != "out" {
			cut(i, 0)
		}
		if way != "in" {
			cut(0, i)
		}
	}
}

func (x *failover) appendAtAllReady() error {
	var ready []int
	for _, i := range x.All() {
		if x.Node(i).Node().Ready(x.soon()) == nil {
			ready = append(ready, i)
		}
	}
	if len(ready) == 0 {
		return errors.New("no node is ready")
	}
	ctx, cancel := context.WithTimeout(x.Context(), leaseTTL/2)
	defer cancel()
	for _, i := range ready {
		w, err := x.at(i).Writer(ctx)
		if err == nil {
			_, err = w.Append(ctx, []byte("x")) // the node's client closes the writer
		}
		if err != nil {
			return fmt.Errorf("n%d is ready, but: %w", i+1, err)
		}
	}
	return nil
}
