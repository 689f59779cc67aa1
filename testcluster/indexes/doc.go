// Package indexes is empty. The tests of indexes are in internal/maintenance/e2e.
package indexes
