package metadata

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/tasks"
)

// Writable returns api.ErrReadOnly on a read-only instance. A call that works before it proposes begins with this.
func (s *Client) Writable() error {
	if s.ReadOnly {
		return api.ErrReadOnly
	}
	return nil
}

// Propose is that of Source, after Writable. It refuses logs that do not fit into the memory with an *fsm.QuotaError.
// The commit of a sole proposer's command shows that it had no successor then, so it also counts for ConfirmSince.
func (s *Client) Propose(ctx context.Context, c *fsmpb.Command) (fsm.Result, error) {
	if err := s.Writable(); err != nil {
		return fsm.Result{}, err
	}
	leave, err := s.admit(ctx, c)
	if err != nil {
		return fsm.Result{}, err
	}
	defer leave()
	began := s.Now()
	r, err := s.Source.Propose(ctx, c)
	if err == nil && s.SoleProposer {
		s.confirmedAt.Store(uint64(began))
	}
	return r, err
}

// ProposeTimeout bounds one try of a proposal whose outcome must be known.
const ProposeTimeout = 10 * time.Second

// ProposeUntilKnown proposes a command until its outcome is known. An unanswered attempt may still be applied, until a
// later one is applied or refused. The command must therefore be idempotent. An error means that the command was
// refused, that nothing was done, or that the service is closing or superseded.
func (s *Client) ProposeUntilKnown(c *fsmpb.Command) (fsm.Result, error) {
	unsure := false
	for n := 0; ; n++ {
		ctx, cancel := context.WithTimeout(s.Tasks.Context(), ProposeTimeout)
		r, err := s.Propose(ctx, c)
		late := ctx.Err() != nil
		cancel()
		switch {
		case err == nil, refused(err):
			return r, err
		case s.Tasks.Context().Err() != nil:
			return r, api.ErrClosed
		case !unsure && !late && !IsUncertain(err):
			return r, err
		}
		unsure = true
		s.Logger.Warn("the outcome of a change of the metadata is not known yet", "try", n+1, "err", err)
		select {
		case <-time.After(tasks.Backoff.Delay(n)):
		case <-s.Abandoned:
			return r, api.ErrClosed
		case <-s.Tasks.Context().Done():
			return r, api.ErrClosed
		}
	}
}

// refused reports whether the state machine has definitely refused a command.
func refused(err error) bool {
	return errs.Has[*fsm.StaleError](err) || errs.Has[*fsm.ChainStateError](err) || errs.Has[*fsm.RangeError](err) ||
		errs.Has[*fsm.InvalidError](err) || errors.Is(err, fsm.ErrNotFound)
}

// IsUncertain says that a command may have been applied, or may still be.
func IsUncertain(err error) bool {
	u, ok := errors.AsType[interface {
		error
		Uncertain() bool
	}](err)
	return ok && u.Uncertain()
}

// Refusal converts a refusal of the metadata to an error of wal/api. Any other error becomes ErrUnavailable if nothing
// was done, and ErrUncertain if the command was or may still be applied.
func Refusal(err error) error {
	var stale *fsm.StaleError
	var missing *fsm.NotFoundError
	var name *fsm.NameError
	var invalid *fsm.InvalidError
	var held *api.HeldError
	var level *fsm.LevelError
	var quota *fsm.QuotaError
	switch {
	case err == nil, errors.Is(err, api.ErrReadOnly):
		return err
	case errors.As(err, &held):
		return held
	case errors.As(err, &level):
		return &api.LevelError{Need: level.Need, Have: level.Have}
	case errors.As(err, &quota):
		return (*api.LimitError)(quota)
	case errors.As(err, &missing):
		if missing.Deleted {
			return fmt.Errorf("%w: %w", err, api.ErrDeleted)
		}
		return fmt.Errorf("%w: %w", err, api.ErrNotFound)
	case errors.Is(err, fsm.ErrExists):
		return fmt.Errorf("%w: %w", err, api.ErrExists)
	case errors.As(err, &stale):
		return &api.StaleError{What: stale.What + " of " + stale.Of, Have: stale.Want, Want: stale.Have}
	case errors.As(err, &name), errors.As(err, &invalid):
		return fmt.Errorf("%w: %w", api.ErrInvalid, err)
	}
	if IsUncertain(err) {
		return fmt.Errorf("%w: metadata: %w", api.ErrUncertain, err)
	}
	return fmt.Errorf("%w: metadata: %w", api.ErrUnavailable, err)
}

// Harmless converts ErrUncertain to ErrUnavailable. It is for a command that is safe to repeat, and on which no
// accepted batch depends.
func Harmless(err error) error {
	if errors.Is(err, api.ErrUncertain) {
		return fmt.Errorf("%w: %v", api.ErrUnavailable, err)
	}
	return err
}
