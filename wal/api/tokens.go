package api

import (
	"time"
)

// TokenConfig says what a new token may do.
type TokenConfig struct {
	// Allow has 1 to 64 grants, such as "read,append:orders/*", "create:jobs", "admin" or
	// "metrics". Everything else is denied.
	Allow []string
	// Lifetime is how long the token is valid. 0 means that it never expires.
	Lifetime time.Duration
	// ClientCertificate gives the permissions to client certificates whose common name is
	// the token's name. Such a token has no secret.
	ClientCertificate bool
	// Certificate gives the permissions to client certificates that have exactly this common
	// name, DNS name or URI. Such a token has no secret.
	Certificate string
	// User and Password give the permissions to Kafka clients that log in with them, by SCRAM or
	// PLAIN. Such a token has no secret.
	User, Password string
	// Claim gives the permissions to OIDC tokens that have this claim, such as "groups=Order Team"
	// or "realm_access.roles=billing". Such a token has no secret.
	Claim string
	// AppendBytesPerSec limits the stored bytes that each node accepts from the token. Appends over
	// the limit wait. 0 means no limit.
	AppendBytesPerSec uint64
	// LogsMax limits how many of the logs that tokens of this name have created may exist at a
	// time. 0 means no limit.
	LogsMax uint64
}

// TokenState says whether a token is valid.
type TokenState string

// The states of a token. Only an active one is valid.
const (
	TokenActive    TokenState = "active"
	TokenExpired   TokenState = "expired"
	TokenSuspended TokenState = "suspended" // by a restore or a recovery, until it is resumed
	TokenRevoked   TokenState = "revoked"
)

// Token describes a token. It has nothing of its secret or password.
type Token struct {
	Name              string
	Allow             []string
	ClientCertificate bool
	State             TokenState
	Created           time.Time
	Expires           time.Time // zero: never
	AppendBytesPerSec uint64
	LogsMax           uint64
	Logs              uint64 // how many logs count against LogsMax
	Certificate       string // if it is set, so is ClientCertificate
	User              string
	Claim             string
	Version           uint64 // grows with each change; 0 from a server that cannot change tokens
}
