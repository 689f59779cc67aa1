package node_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// The old primary was opened after the backup, and has not appended. So only its generation can fence it.
func TestRestoreNeverReusesAGeneration(t *testing.T) {
	calls := map[string]func(*restoring, *wpd.Writer) error{
		"confirm": func(r *restoring, w *wpd.Writer) error { return w.Confirm(r.Context()) },
		"trim":    func(r *restoring, w *wpd.Writer) error { return w.Trim(r.Context(), 2) },
		"append": func(r *restoring, w *wpd.Writer) error {
			_, err := w.Append(r.Context(), []byte("0"))
			return err
		},
		"snapshot": func(r *restoring, w *wpd.Writer) error {
			_, err := w.SaveSnapshot(r.Context(), wpd.Through(1), strings.NewReader("state"), wpd.SnapshotOptions{})
			return err
		},
	}
	for name, c := range map[string]struct {
		option wpd.WriterOption
		twice  bool // the old primary belongs to an earlier restore of the same backup
	}{
		"exclusive":      {option: wpd.Exclusive()},
		"with a term":    {option: wpd.ExclusiveAt(5)},
		"restored twice": {option: wpd.Exclusive(), twice: true},
	} {
		for callName, call := range calls {
			t.Run(name+"/"+callName, func(t *testing.T) {
				inRestoring(t, func(r *restoring) {
					r.backUp()
					backup := r.bucket.Clone()
					if c.twice {
						r.restore()
					}
					old := r.writer(c.option)
					time.Sleep(time.Minute)
					r.bucket = backup
					r.restore()
					log, err := r.proc.Node.Client().Log(r.Context(), "a")
					require.NoError(r, err)
					successor, err := log.Writer(r.Context(), c.option)
					require.NoError(r, err)
					put(r.T, successor, "2")
					err = call(r, old)
					sameProducerID := c.twice && errs.Has[*wpd.SequenceError](err) // which ends a writer too
					require.True(r, errs.Has[*wpd.FencedError](err) || sameProducerID, "%v", err)
					require.NoError(r, call(r, successor))
				})
			})
		}
	}
}
