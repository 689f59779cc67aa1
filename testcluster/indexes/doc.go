// Package indexes is empty. The tests of indexes are in internal/maintenance/e2e.
// This package is not for applications, and stays importable only for compatibility.
package indexes
