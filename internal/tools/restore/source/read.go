package source

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/entries/visibility"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// Part is the LSNs [From, To) of a log. Take gets its batch decrypted.
type Part = visibility.Part

// Read asks for a log's LSNs from one on.
type Read struct {
	Log  *Log
	From fragment.LSN // at least the log's Start
	// Take gets parts that leave no LSN out, in order, up to the log's End. An error ends all reads. The calls of different
	// reads may overlap.
	Take func(Part) error
}

// Read carries out reads together. Errors: those of Take and Config.Check; *fragment.VersionError; those of package keys;
// the store's.
func (r *Run) Read(ctx context.Context, reads ...Read) error {
	if err := r.readBases(ctx, reads); err != nil {
		return err
	}
	cursors := make([]*cursor, len(reads))
	for i, read := range reads {
		cursors[i] = newCursor(read.Log.Log, max(read.From, read.Log.First), read.Log.End)
	}
	outcomes := newOutcomes(r, reads)
	var decrypter fragment.Decrypter
	return r.scan(ctx, r.memory, cursors, func(p *piece) error {
		read := reads[p.read]
		return r.eachPart(ctx, read.Log.ID, p, func(part Part) error {
			// Decrypting authenticates the header, which says whether the batch is skipped.
			part, err := r.decrypt(ctx, &decrypter, read.Log.ID, p, part)
			if err == nil {
				part, err = outcomes.committed(ctx, p.read, part)
			}
			if err != nil {
				return fmt.Errorf("read log %s: %w", read.Log.Name, err)
			}
			return read.Take(part)
		})
	})
}

// eachPart splits a piece of a log into its batches, as they are stored, and its losses.
func (r *Run) eachPart(ctx context.Context, log fragment.LogID, p *piece, f func(Part) error) error {
	batches, damage := p.Slice.Batches, p.Slice.Damage
	if len(damage) > 0 {
		if err := r.cfg.Check(ctx); err != nil {
			return err
		}
	}
	take := func(part Part) error {
		if part.Lost != nil && p.extent.Epoch != 0 {
			return r.eachCopy(ctx, p, part, f)
		}
		return f(part)
	}
	for next := p.from; next < p.to; {
		part := Part{From: next}
		switch {
		case len(batches) > 0 && batches[0].From() <= next:
			part.Batch = batches[0]
			part.To = min(part.Batch.To(), p.to)
			batches = batches[1:]
		case len(damage) > 0 && damage[0].From <= next:
			part.To = min(damage[0].To, p.to)
			part = part.AsLost(log, damage[0].Object, damage[0].Err)
			damage = damage[1:]
		default:
			part.To = p.to
			part = part.AsLost(log, p.object(), errNoRow)
		}
		if part.To <= next {
			continue
		}
		if err := take(part); err != nil {
			return err
		}
		next = part.To
	}
	return nil
}

func (p *piece) object() string { return p.Row.Object().Key(p.extent.Epoch) }

// decrypt returns a part of a piece with its batch as the producer made it.
func (r *Run) decrypt(ctx context.Context, d *fragment.Decrypter, log fragment.LogID, p *piece, part Part) (Part, error) {
	if part.Batch.Len() == 0 {
		return part, nil
	}
	needsKey, err := visibility.NeedsKey(part.Batch, p.extent.Key)
	if err != nil {
		return part.AsLost(log, p.object(), err), nil
	}
	if !needsKey {
		return part, nil
	}
	key, err := r.cfg.Keys.Key(ctx, keys.ID(p.extent.Key))
	if err != nil {
		return Part{}, err
	}
	part.Batch, err = visibility.Decrypt(d, nil, part.Batch, p.extent.Log, key)
	if errors.Is(err, fragment.ErrAuthentication) {
		return part.AsLost(log, p.object(), err), nil
	}
	return part, err
}
