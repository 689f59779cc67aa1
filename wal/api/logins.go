package api

import (
	"time"
)

// TokenChange says what to change in a token. A field that is nil or empty changes nothing.
type TokenChange struct {
	// Add adds grants, and Remove removes permissions from the grants with exactly that name or
	// prefix. Both apply to the token as it is then, so they keep concurrent changes.
	Add, Remove []string
	// Allow replaces all grants. It needs IfVersion, and cannot be combined with Add or Remove.
	Allow []string
	// IfVersion refuses the change with a *StaleError unless it is the token's Version.
	IfVersion uint64
	// Lifetime is how long the token is valid from now on. 0 means that it never expires.
	Lifetime *time.Duration
	// AppendBytesPerSec and LogsMax are the quotas of TokenConfig. 0 means no limit.
	AppendBytesPerSec, LogsMax *uint64
	// Password replaces the password of a token with a user. Connections that logged in with
	// the old one end.
	Password string
}
