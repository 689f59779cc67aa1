// Package linear is empty. The tests of linearizability are in testcluster/internal/faults.
// This package is not for applications, and stays importable only for compatibility.
package linear
