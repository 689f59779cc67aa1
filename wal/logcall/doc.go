// Package logcall is the part of the router that front ends link: the function that resolves a request's log, the
// listing of the logs that a caller may see, and a single append with its retries. It does not depend on the engine.
package logcall
