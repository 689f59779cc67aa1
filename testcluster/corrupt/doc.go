// Package corrupt is empty. The tests of damaged data are in testcluster/internal/faults.
package corrupt
