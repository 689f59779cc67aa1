package source

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/api"
)

// Part is the LSNs [From, To) of a log.
type Part struct {
	From, To fragment.LSN
	// Batch has their entries, decrypted. It may have others too, where a trim or a fork point lies inside it.
	// It is empty for markers, for entries that were not committed, and for lost ones.
	Batch fragment.Batch
	Lost  *api.DataLossError // nil unless the entries cannot be read
}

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
			part, err := outcomes.committed(ctx, p.read, part)
			if err == nil {
				part, err = r.decrypt(ctx, &decrypter, read.Log.ID, p, part)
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
	for next := p.from; next < p.to; {
		part := Part{From: next}
		switch {
		case len(batches) > 0 && batches[0].From() <= next:
			part.Batch = batches[0]
			part.To = min(part.Batch.To(), p.to)
			batches = batches[1:]
		case len(damage) > 0 && damage[0].From <= next:
			part.To = min(damage[0].To, p.to)
			part = part.lost(log, damage[0].Object, damage[0].Err)
			damage = damage[1:]
		default:
			part.To = p.to
			part = part.lost(log, p.object(), errNoRow)
		}
		if part.To <= next {
			continue
		}
		if err := f(part); err != nil {
			return err
		}
		next = part.To
	}
	return nil
}

func (p *piece) object() string { return p.Row.Object().Key(p.extent.Epoch) }

// lost returns the part's range as a loss.
func (p Part) lost(log fragment.LogID, object string, cause error) Part {
	return Part{From: p.From, To: p.To, Lost: &api.DataLossError{Log: log, From: p.From, To: p.To, Object: object, Err: cause}}
}

// decrypt returns a part of a piece with its batch as the producer made it.
func (r *Run) decrypt(ctx context.Context, d *fragment.Decrypter, log fragment.LogID, p *piece, part Part) (Part, error) {
	if part.Batch.Len() == 0 {
		return part, nil
	}
	switch id := p.extent.Key; {
	case id != part.Batch.KeyID():
		return part.lost(log, p.object(), fmt.Errorf("%w: it is not encrypted with the key of its log", fragment.ErrAuthentication)), nil
	case id.IsZero():
		return part, nil
	}
	key, err := r.cfg.Keys.Key(ctx, keys.ID(p.extent.Key))
	if err != nil {
		return Part{}, err
	}
	secret, err := key.SecretOf(part.Batch.KeyVersion())
	if err != nil {
		return Part{}, err
	}
	part.Batch, err = d.Decrypt(nil, part.Batch, p.extent.Log, secret)
	if errors.Is(err, fragment.ErrAuthentication) {
		return part.lost(log, p.object(), err), nil
	}
	return part, err
}
