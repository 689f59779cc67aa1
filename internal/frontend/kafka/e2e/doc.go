// Package e2e tests the Kafka front end, and the services behind it, on whole nodes. It has only tests.
// Beside the internal tests of those packages, they would make Go compile package node a second time.
//
// The names of the services' files begin with their subject:
//
//   - groups: consumer groups and their offsets.
//   - txn: transactions and atomic appends.
//   - topics: topics and idempotent producers below the wire, on clusters with faults.
//   - mirror: copies of another cluster's topics.
package e2e
