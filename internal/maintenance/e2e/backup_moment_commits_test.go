package e2e

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
)

// backUpSlowly is a backup with so much metadata that meanwhile runs while they are sent. A failure
// that is not empty takes the place of the moment.
func (w *momentWorld) backUpSlowly(failure string, meanwhile func()) *backup.Report {
	n := w.Node(0).Node()
	save := func(ctx context.Context, to io.Writer) (backup.Moment, error) {
		var snapshot bytes.Buffer
		m, err := n.SaveMoment(ctx, &snapshot)
		if err != nil {
			return backup.Moment{}, err
		}
		if _, err := to.Write(snapshot.Next(1)); err != nil {
			return backup.Moment{}, err
		}
		meanwhile()
		_, err = snapshot.WriteTo(to)
		return backup.Moment{LastFragments: m.GetLastFragments(), Failure: cmp.Or(failure, m.GetFailure())}, err
	}
	return must(backup.Run(w.Context(), backup.Config{
		Moment: save, Pause: n.PauseCommits, Logger: slog.New(slog.DiscardHandler),
		Source: blobstore.New(w.Node(0).Faults, blobstore.Options{}), Target: blobstore.New(w.target, blobstore.Options{}),
	}))
}

// committer creates two logs, and returns a function that appends to both atomically.
func (w *momentWorld) committer() func(context.Context) error {
	var a wpd.Atomic
	for _, name := range []string{"a", "b"} {
		a.Parts = append(a.Parts, wpd.Part{Log: must(w.Client().Create(w.Context(), name, wpd.LogConfig{})), Entries: []wpd.Entry{{Data: []byte("x")}}})
	}
	return func(ctx context.Context) error {
		_, err := w.Client().AppendAtomic(ctx, a)
		return err
	}
}

func TestCommitsGoOnWhileTheMetadataAreSent(t *testing.T) {
	t.Parallel()
	inMomentWorld(t, 3, func(w *momentWorld) {
		commit := w.committer()
		require.NoError(w, commit(w.Context()))
		var commits []error
		r := w.backUpSlowly("", func() {
			ctx, cancel := context.WithTimeout(w.Context(), time.Second)
			defer cancel()
			commits = append(commits, commit(ctx))
			time.Sleep(time.Minute) // longer than any pause
		})
		require.Equal(w, []error{nil}, commits)
		require.True(w, r.OneMoment, r.OneMomentFailure)
		for _, name := range []string{"a", "b"} {
			require.Contains(w, r.Logs, backup.Range{Log: name, First: 1, End: 3}, "the first entry and its marker")
		}
	})
}

// Without a moment, the backup seeks the ends in the bucket. Commits must be paused from the snapshot until then.
func TestCommitsWaitForABackupWithoutAMoment(t *testing.T) {
	inMomentWorld(t, 3, func(w *momentWorld) {
		commit := w.committer()
		require.NoError(w, commit(w.Context()))
		var passed []bool
		r := w.backUpSlowly("an older node", func() {
			ctx, cancel := context.WithTimeout(w.Context(), time.Second)
			defer cancel()
			passed = append(passed, commit(ctx) == nil)
		})
		require.Equal(w, []bool{true, false}, passed)
		require.False(w, r.OneMoment)
	})
}
