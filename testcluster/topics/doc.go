// Package topics has only tests: of topics and idempotent Kafka producers, on clusters with faults.
package topics
