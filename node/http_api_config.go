package node

// HTTPAPIConfig configures reading and writing logs at the HTTP listener, using the Durable Streams
// protocol.
type HTTPAPIConfig struct {
	// Enabled serves the API under /v1/, and the web console at /ui/.
	Enabled bool
	// CORSOrigins are the origins whose pages may call it, separated by commas. "*" allows
	// all, and needs tokens.
	CORSOrigins string
	// Requests bounds the requests in progress, open event streams included; default 10,000.
	Requests int
}
