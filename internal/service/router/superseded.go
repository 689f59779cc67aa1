package router

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/wal/api"
)

// Refusal returns the error with which a front end refuses every new call, or nil while the node serves.
func (s *Router) Refusal() error {
	if s.serving.Err() != nil {
		return context.Cause(s.serving)
	}
	if s.superseded() != nil { // Refuse is about to be called
		return s.Explain(api.ErrClosed)
	}
	return nil
}

// Explain returns the error for a call that has failed with err. Once the node is superseded, an error that invites
// a retry becomes the node's refusal, and an unknown outcome gets that cause too. Any other error is an answer, and stays.
func (s *Router) Explain(err error) error {
	if err == nil {
		return nil
	}
	cause := s.superseded()
	switch {
	case cause == nil:
		return err
	case errors.Is(err, api.ErrUncertain):
		return interruptedError{err, cause}
	case errors.Is(err, api.ErrUnavailable), errors.Is(err, api.ErrMoved), errors.Is(err, api.ErrClosed):
		return fmt.Errorf("%w: %w", api.ErrClosed, cause)
	case errors.Is(err, context.Canceled): // the node cancels its own work when it is superseded
		return interruptedError{err, cause}
	}
	return err
}

func (s *Router) superseded() error {
	if s.cfg.Superseded == nil || s.Local() == nil {
		return nil
	}
	return s.cfg.Superseded()
}

// interruptedError is the error of a call that may have had its effect. It does not match api.ErrClosed, which says
// that nothing was done.
type interruptedError struct{ err, cause error }

func (e interruptedError) Error() string {
	text, cause := e.err.Error(), e.cause.Error()
	if strings.Contains(text, cause) {
		return text
	}
	return text + ": " + cause
}

func (e interruptedError) Unwrap() []error { return []error{e.err, e.cause} }
