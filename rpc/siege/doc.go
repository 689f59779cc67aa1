// Package siege has misbehaving clients, to measure their effect on normal ones. They
// open silent streams, flood the server with headers and resets, announce entries of
// 100 MB, and send malformed messages.
//
// They connect only to loopback addresses, use fixed numbers of connections and streams,
// and run for at most TimeMax. They write HTTP/2 frames directly, because client libraries
// do not allow such traffic. When the server rejects them, they retry only a few times per
// second.
package siege
