// Package certs issues, loads and checks the certificates that protect wpd's
// connections, and reads the gossip keys and token files.
//
// A node's certificate differs from every other certificate of its authority by
// a subject alternative name of the form wpd://node/NAME. cert-manager and Vault
// can issue such a URI, and issue it only when told to. The extended key usages
// would not do: most web server certificates have both serverAuth and clientAuth.
//
// All connections use TLS 1.3. Sessions are never resumed, so every new
// connection is checked against the current authority.
package certs
