package checked

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// Verdict is what a read has shown about an object.
type Verdict int

// The verdicts.
const (
	Unanswered Verdict = iota // the store failed, which says nothing about the object
	Intact
	Missing
	Damaged   // it fails its checksums, or cannot be decoded
	Misplaced // it belongs under another key, or to another cluster
	Newer     // its format is newer than this program
)

// VerdictOf returns the verdict that the error of a read stands for.
func VerdictOf(err error) Verdict {
	record, ofRecord := errors.AsType[*RecordError](err)
	switch {
	case err == nil:
		return Intact
	case errs.Has[*MisplacedError](err), ofRecord && record.Misplaced:
		return Misplaced
	case errs.Has[*fragment.VersionError](err):
		return Newer
	case errors.Is(err, fs.ErrNotExist):
		return Missing
	case errors.Is(err, fragment.ErrCorrupt):
		return Damaged
	}
	return Unanswered
}

// Twice returns the result of read. If its error is about the bytes that arrived, they may have been damaged only in
// transit, so Twice calls read again and returns that result. read must fetch the bytes anew each time.
func Twice[T any](read func() (T, error)) (T, error) {
	result, err := read()
	// In an object without a checksum, a flipped bit can also raise the version.
	if errors.Is(err, fragment.ErrCorrupt) || errs.Has[*fragment.VersionError](err) || errs.Has[doubt](err) {
		result, err = read()
	}
	if d, marked := errors.AsType[doubt](err); marked {
		return result, d.error
	}
	return result, err
}

// Doubt marks an error that rests on bytes without a checksum, for example the refusal of a record that names another
// cluster. Twice reads again after it, and returns err without the mark. Doubt(nil) is nil.
func Doubt(err error) error {
	if err == nil {
		return nil
	}
	return doubt{err}
}

type doubt struct{ error }

// MisplacedError says that a valid wpd object is stored under the wrong key. It matches fragment.ErrCorrupt.
type MisplacedError struct {
	Object  string
	Kind    fragment.Kind
	Epoch   fragment.Epoch
	N       uint64
	Cluster fragment.ClusterID
}

func (e *MisplacedError) Error() string {
	return fmt.Sprintf("%s holds what belongs elsewhere: a %s, object %d of chain %d of cluster %s",
		e.Object, e.Kind, e.N, uint64(e.Epoch), e.Cluster)
}

// Is makes every MisplacedError a fragment.ErrCorrupt.
func (e *MisplacedError) Is(target error) bool { return target == fragment.ErrCorrupt }

// RecordError says that a JSON record is damaged or misplaced. It matches fragment.ErrCorrupt.
type RecordError struct {
	Object    string
	Reason    string
	Misplaced bool // it can be decoded, but its fields contradict its key or name another cluster
}

func (e *RecordError) Error() string { return fmt.Sprintf("corrupt: %s: %s", e.Object, e.Reason) }

// Is makes every RecordError a fragment.ErrCorrupt.
func (e *RecordError) Is(target error) bool { return target == fragment.ErrCorrupt }
