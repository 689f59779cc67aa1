// Package e2e tests the commands that append to logs and topics, read them and configure logs. It has only tests.
// The other commands are tested in cmd/wpd. Each test binary that holds a node takes seconds to link, so a command's
// own package tests only what needs neither a node nor a command line.
package e2e
