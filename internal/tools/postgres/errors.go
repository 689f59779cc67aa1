package postgres

import (
	"errors"
	"fmt"
)

var (
	// ErrNoFile means that a WAL segment or a history file provably does not exist.
	ErrNoFile = errors.New("no such file")
	// ErrGap means that WAL or a backup should be stored and is not.
	ErrGap = errors.New("stored data is missing")
	// ErrConflict means that a server, a directory or a log does not fit the database.
	ErrConflict = errors.New("conflict")
)

// Error is a refusal that repeating the call does not cure.
type Error struct {
	Kind error // one of this package's errors, or of package wpd's
	Why  string
	Try  string // advice for the user; may be empty
}

func (e *Error) Error() string { return e.Why }
func (e *Error) Unwrap() error { return e.Kind }

func refuse(kind error, try, format string, args ...any) error {
	return &Error{Kind: kind, Why: fmt.Sprintf(format, args...), Try: try}
}
