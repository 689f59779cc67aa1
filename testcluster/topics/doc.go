// Package topics is empty. The tests of topics and mirrors are in internal/frontend/kafka/e2e.
// This package is not for applications, and stays importable only for compatibility.
package topics
