// Package ageing is empty. The tests of an ageing cluster are in internal/maintenance/e2e.
// This package is not for applications, and stays importable only for compatibility.
package ageing
