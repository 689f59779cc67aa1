// Package clitest helps to test commands. It runs a command line in the test's
// process or in a child process, and provides servers and a fake S3 to run
// against. A package that runs commands calls Main from its TestMain. Only
// tests import it.
package clitest
