// Package e2e tests backups on whole nodes. It has only tests.
// Beside the internal tests of package backup, they would make Go compile package node a second time.
package e2e
