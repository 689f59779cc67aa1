// Package ageing is empty. The tests of an ageing cluster are in internal/maintenance/e2e.
package ageing
