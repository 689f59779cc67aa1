// Package e2e tests consumer groups on whole nodes. It has only tests.
// Beside the internal tests of package groups, they would make Go compile package node a second time.
package e2e
