// Package logv1 is the generated code of wpd.log.v1, the gRPC API for appending to logs and reading them.
// Most Go programs use package wpd instead, which also batches, pipelines and retries.
package logv1
