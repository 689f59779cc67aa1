// Package repocheck has the tests that are about the repository, not about a package: the layers and the
// bans on imports, the build tags, the size of the largest types, that each package has tests, and the links
// of the manual.
package repocheck
