// Package demo implements wpd demo. It ingests a file in a child process, kills
// that process on the way, resumes, reads everything back and verifies the
// bucket.
package demo
