// Package topics is empty. The tests of topics and mirrors are in internal/frontend/kafka/e2e.
package topics
