package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

const (
	valueEntryBytes = 512                    // the limit of the logs with large values, so that those are cheap
	slowReadPause   = 400 * time.Millisecond // for which a value is interrupted, so that its first chunks are stored

	valuesKept    = "large values read after a trim at their LSN" // keys of Result.Space
	valuesTrimmed = "trims that dropped a large value"
	slowValues    = "snapshots in the middle of a large value"
	afterRestart  = " at the value of an earlier Writer" // follows the name of a trimmer
)

// keptValues is a primary with large values that restarts in each round. It and a tool trim, and save snapshots that trim,
// at the LSNs of values. Every value at or after the highest of those LSNs must stay whole.
var keptValues = workload{
	name: "kept-values", rounds: 12,
	shows: []string{valuesKept, valuesTrimmed, slowValues, siteTakeovers, "Writer.Trim" + afterRestart, "Writer.SaveSnapshot" + afterRestart},
	withClient: func(w *world, client *wpd.Client) round {
		return (&valueLog{w: w, client: client, values: make(map[wpd.LSN][]byte)}).round
	},
}

type valueLog struct {
	w      *world
	client *wpd.Client
	terms  terms
	values map[wpd.LSN][]byte // that were acknowledged, and that no trim was meant to drop
}

func largeValue(rnd *rand.Rand) []byte {
	return randomBytes(rnd, 2*valueEntryBytes+rnd.IntN(3*valueEntryBytes))
}

// drawProducer names half of the primaries. The chunks of a named one go through another producer.
func drawProducer(rnd *rand.Rand) string { return oneOf(rnd, "", "primary") }

func (v *valueLog) round(ctx context.Context, rnd *rand.Rand) error {
	log, err := v.client.CreateOrOpen(ctx, "values", wpd.LogConfig{EntryBytesMax: valueEntryBytes})
	if err != nil {
		return err
	}
	out, err := v.terms.open(ctx, log, wpd.ProducerID(drawProducer(rnd)))
	if err != nil {
		return err
	}
	defer v.w.closeLater(out)
	inherited := slices.Sorted(maps.Keys(v.values))
	for range 1 + rnd.IntN(2) {
		data := largeValue(rnd)
		lsn, err := out.AppendValue(ctx, bytes.NewReader(data), nil)
		if err != nil {
			return err
		}
		v.values[lsn] = data
	}
	if rnd.IntN(4) == 0 {
		return v.saveBesideValue(ctx, rnd, log, out)
	}
	at := oneOf(rnd, slices.Sorted(maps.Keys(v.values))...)
	how := oneOf(rnd, trimmers(log, out)...)
	err = v.trim(ctx, log, at, how)
	if err == nil && slices.Contains(inherited, at) {
		v.w.did(how.name+afterRestart, 1)
	}
	return err
}

// trimmer is a call that is meant to drop the entries before an LSN, and no other.
type trimmer struct {
	name string
	trim func(context.Context, wpd.LSN) error
}

func trimmers(log *wpd.Log, out *wpd.Writer) []trimmer {
	return []trimmer{
		{"Writer.Trim", out.Trim},
		{"Log.Trim", log.Trim},
		{"Writer.SaveSnapshot", savedBy(out.SaveSnapshot)},
		{"Log.SaveSnapshot", savedBy(log.SaveSnapshot)},
	}
}

func savedBy(save func(context.Context, wpd.Boundary, io.Reader, wpd.SnapshotOptions) (wpd.SnapshotInfo, error)) func(context.Context, wpd.LSN) error {
	return func(ctx context.Context, at wpd.LSN) error {
		_, err := save(ctx, wpd.Before(at), strings.NewReader("state"), wpd.SnapshotOptions{Keep: 1, Trim: true})
		return err
	}
}

// trim trims before an LSN, and checks the values that must be left.
func (v *valueLog) trim(ctx context.Context, log *wpd.Log, at wpd.LSN, how trimmer) error {
	if err := deleteSnapshots(ctx, log); err != nil { // the newest would hold the log
		return err
	}
	dropped := v.forget(at)
	v.w.logf("%s at LSN %d", how.name, at)
	err := how.trim(ctx, at)
	if errs.Has[*wpd.HeldError](err) {
		return nil // a fault has delayed the commit of a snapshot
	}
	if err != nil {
		return err
	}
	info, err := log.Info(ctx)
	if err != nil {
		return err
	}
	if dropped != 0 && info.First > dropped {
		v.w.did(valuesTrimmed, 1)
	}
	return v.check(ctx, log, fmt.Sprintf("%s at LSN %d", how.name, at))
}

// forget drops the values before an LSN from the model. It returns the lowest of their LSNs, or 0.
func (v *valueLog) forget(before wpd.LSN) (lowest wpd.LSN) {
	for _, lsn := range slices.Backward(slices.Sorted(maps.Keys(v.values))) {
		if lsn < before {
			lowest = lsn
			delete(v.values, lsn)
		}
	}
	return lowest
}

func deleteSnapshots(ctx context.Context, log *wpd.Log) error {
	all, err := log.Snapshots(ctx)
	if err != nil {
		return err
	}
	for _, x := range all {
		if err := log.DeleteSnapshot(ctx, x.ID); err != nil && !errors.Is(err, wpd.ErrNotFound) {
			return err
		}
	}
	return nil
}

// saveBesideValue has a tool save a snapshot at the tail, while the primary is in the middle of a value.
// Half of these values get another entry between their chunks.
func (v *valueLog) saveBesideValue(ctx context.Context, rnd *rand.Rand, log *wpd.Log, out *wpd.Writer) error {
	start, err := log.Tail(ctx, wpd.Linearizable())
	if err != nil {
		return err
	}
	data := largeValue(rnd)
	given := valueEntryBytes + 1 + rnd.IntN(len(data)-valueEntryBytes)
	interleaves := rnd.IntN(2) == 0
	var at wpd.LSN
	var saveErr error
	save := interruption(func() {
		time.Sleep(slowReadPause)
		if interleaves {
			_, saveErr = out.Append(ctx, []byte("between chunks"))
		}
		if saveErr == nil {
			at, saveErr = log.Tail(ctx, wpd.Linearizable())
		}
		if saveErr == nil {
			v.forget(at)
			saveErr = savedBy(log.SaveSnapshot)(ctx, at)
		}
	})
	lsn, err := out.AppendValue(ctx, io.MultiReader(bytes.NewReader(data[:given]), save, bytes.NewReader(data[given:])), nil)
	cause := fmt.Sprintf("Log.SaveSnapshot at LSN %d, beside a value from LSN %d on", at, start)
	if saveErr == nil && at > start {
		v.w.did(slowValues, 1)
	}
	if errs.Has[*wpd.TrimmedError](err) {
		v.w.Errorf("%s has cut that value: %v", cause, err)
		return nil
	}
	if err != nil {
		return err
	}
	v.values[lsn] = data
	if saveErr != nil {
		return saveErr
	}
	return v.check(ctx, log, cause)
}

// interruption is an empty io.Reader that calls itself when it is read.
type interruption func()

// Read implements io.Reader.
func (f interruption) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func (v *valueLog) check(ctx context.Context, log *wpd.Log, cause string) error {
	for _, lsn := range slices.Sorted(maps.Keys(v.values)) {
		data, err := readValue(ctx, log, lsn)
		switch {
		case errs.Has[*wpd.TrimmedError](err):
			v.w.Errorf("%s has cut the value at LSN %d: %v", cause, lsn, err)
			delete(v.values, lsn)
		case err != nil:
			return fmt.Errorf("read the value at LSN %d: %w", lsn, err)
		case !bytes.Equal(data, v.values[lsn]):
			v.w.Errorf("the value at LSN %d has changed", lsn)
		default:
			v.w.did(valuesKept, 1)
		}
	}
	return nil
}

func readValue(ctx context.Context, log *wpd.Log, lsn wpd.LSN) ([]byte, error) {
	value, err := log.OpenValue(ctx, lsn)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(value)
	return data, errors.Join(err, value.Close())
}
