// Package corrupt is empty. The tests of damaged data are in testcluster/internal/faults.
// This package is not for applications, and stays importable only for compatibility.
package corrupt
