// Package e2e tests garbage collection, retention and full disks on whole nodes. It has only tests.
// Beside the internal tests of package gc, they would make Go compile package node a second time.
package e2e
