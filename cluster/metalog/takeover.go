package metalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// Claim is what an instance puts into its fence.
type Claim struct {
	Cluster fragment.ClusterID
	// Commands has one command, except in the first record of a log. A run of stray fences then
	// skips no key, so none can come to lie inside a record that is still needed.
	Commands []*fsmpb.Command
	// Behind says that the bucket shows the effect of a later command than the metadata have. The next
	// record must then exist. A fence in its place would hide that it is lost.
	Behind bool
}

// ErrReadAgain is returned by a claim to be called again, with all records that exist by then. The owner is not asked to stop.
var ErrReadAgain = errors.New("the metadata must be read again")

// Fence ends the log's current owner, and returns the metadata up to and including the fence.
// Only the holder of nonce may go on from there, as an Owner.
//
// claim is called before each attempt, with the metadata that the fence would follow. It must not
// change them, and its error ends Fence, except ErrReadAgain. Other errors: the state machine's refusal of a claim,
// which has fenced the owner all the same; those of Load.
func Fence(ctx context.Context, store checkpoint.Store, nonce fragment.Nonce, claim func(*fsm.State) (Claim, error)) (*fsm.State, error) {
	for {
		r, err := begin(ctx, store, nil)
		if err != nil {
			return nil, err
		}
		// The check comes after the create: the key may have been free only because it was collected.
		err = r.checked(ctx, r.fence(ctx, nonce, claim))
		if errors.Is(err, checkpoint.ErrStale) {
			continue
		}
		if err != nil {
			return nil, err
		}
		return r.state, nil
	}
}

// fence creates a fence at the first free key, and applies it.
func (r *replay) fence(ctx context.Context, nonce fragment.Nonce, claim func(*fsm.State) (Claim, error)) error {
	for lost := false; ; lost = true {
		c, err := r.readAndClaim(ctx, claim)
		if err != nil {
			return err
		}
		if c.Behind {
			if err := r.readNext(ctx); err != nil {
				return err
			}
			continue
		}
		record, err := r.newFence(nonce, c)
		if err != nil {
			return err
		}
		if lost {
			if err := r.requestStop(ctx); err != nil {
				return err
			}
		}
		err = r.store.Create(ctx, Key(record.ID), record.Encode())
		if errors.Is(err, fs.ErrExist) {
			if err := r.readNext(ctx); err != nil {
				return err
			}
			continue
		}
		if err != nil {
			return fmt.Errorf("create the fence %s: %w", Key(record.ID), err)
		}
		refusal, err := applyTo(r.state, record)
		return errors.Join(refusal, err)
	}
}

func (r *replay) readAndClaim(ctx context.Context, claim func(*fsm.State) (Claim, error)) (Claim, error) {
	for {
		if err := r.readListed(ctx); err != nil {
			return Claim{}, err
		}
		if c, err := claim(r.state); !errors.Is(err, ErrReadAgain) {
			return c, err
		}
	}
}

func (r *replay) newFence(nonce fragment.Nonce, c Claim) (*Record, error) {
	record := &Record{Head: Head{ID: after(r.state), Fence: true, Nonce: nonce, Cluster: c.Cluster}}
	for _, command := range c.Commands {
		b, err := fsm.Encode(command)
		if err != nil {
			return nil, err
		}
		record.Commands = append(record.Commands, b)
	}
	// A fence stays for ever, so a wrong one would stop every later start.
	if n := len(record.Commands); n == 0 || n > 1 && record.ID.Index > 1 {
		return nil, fmt.Errorf("a fence with %d commands, want one", n)
	}
	return record, record.follows(record.ID, r.state.Cluster().ID)
}

// An owner that commits without a pause wins every race for the next key, because a new instance
// must read a record before it knows the key after it. So an instance that has lost a race
// creates a stop request for the owner's boot, and a busy owner looks for that. Safety does not
// depend on it.

// StopPrefix starts the keys of stop requests.
const StopPrefix = "takeovers/"

// stopRequest is the content of every stop request.
const stopRequest = "another instance is starting\n"

func stopKey(incarnation, boot uint64) string {
	return fmt.Sprintf("%s%016x-%016x", StopPrefix, incarnation, boot)
}

// IsStopKey reports whether a key is that of a stop request.
func IsStopKey(key string) bool {
	var incarnation, boot uint64
	_, err := fmt.Sscanf(strings.TrimPrefix(key, StopPrefix), "%16x-%16x", &incarnation, &boot)
	return err == nil && stopKey(incarnation, boot) == key
}

func (r *replay) requestStop(ctx context.Context) error {
	// After a stray fence the metadata name a boot that has not begun, and would be stopped for nothing.
	if err := checkpoint.CheckFresh(ctx, r.store, r.base); err != nil {
		return err
	}
	n := NodeOf(r.state)
	if n == nil {
		return nil
	}
	key := stopKey(r.state.Cluster().Incarnation, n.Boot)
	if err := r.store.Create(ctx, key, []byte(stopRequest)); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create %s: %w", key, err)
	}
	return nil
}

// NodeOf returns the one node of a stateless deployment, as its last instance has registered it.
// It is nil before the first start.
func NodeOf(s *fsm.State) *fsm.Node {
	for n := range s.Nodes() {
		if !n.Removed {
			return n
		}
	}
	return nil
}
