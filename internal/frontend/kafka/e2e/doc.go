// Package e2e tests the Kafka front end on whole nodes. It has only tests.
// Beside the internal tests of package kafka, they would make Go compile package node a second time.
package e2e
