// Package linear is empty. The tests of linearizability are in testcluster/internal/faults.
package linear
