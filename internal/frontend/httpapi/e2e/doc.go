// Package e2e tests the HTTP API and the console on whole nodes. It has only tests.
// Beside the internal tests of package httpapi, they would make Go compile package node a second time.
package e2e
