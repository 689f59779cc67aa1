// Package recovery is empty. The tests of recoveries are in internal/maintenance/e2e.
package recovery
