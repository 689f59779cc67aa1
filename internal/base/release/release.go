// Package release says what this program is built from: wpd's version number, the commit, and the build tags.
// CONTRIBUTING.md says how a release is made.
package release

//go:generate go run ../../dev/versioncopies ../../..

// Number is the version of this source. Between two releases it is the next one's, followed by "-dev".
// After a change, run go generate here, which copies it into the Helm chart and the client libraries.
const Number = "0.9.0"

// Version is Number as the program and the nodes report it.
const Version = "v" + Number
