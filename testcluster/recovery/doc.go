// Package recovery is empty. The tests of recoveries are in internal/maintenance/e2e.
// This package is not for applications, and stays importable only for compatibility.
package recovery
