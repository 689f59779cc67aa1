package exit

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/api/googleapi"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
	"github.com/wpd-io/wpd/wal/api"
)

func TestClassify(t *testing.T) {
	for _, c := range []struct {
		err  error
		code int
	}{
		{errors.New("anything"), 1},
		{wpd.ErrInvalid, 2},
		{wpd.ErrNotFound, 3},
		{wpd.ErrDeleted, 3},
		{&wpd.TrimmedError{}, 3},
		{&wpd.BeyondTailError{}, 3},
		{fs.ErrNotExist, 3},
		{wpd.ErrExists, 4},
		{&wpd.TailError{}, 4},
		{&wpd.FencedError{}, 4},
		{&wpd.SequenceError{}, 4},
		{&wpd.StaleError{}, 4},
		{&cluster.LockedError{}, 4},
		{&cluster.OtherClusterError{}, 4},
		{&cluster.CopiedError{}, 4},
		{&bucketjournal.RefusedError{Err: errors.New("foreign")}, 2},
		{&bucketjournal.RefusedError{Err: &blobstore.ProbeError{}}, 7},
		{&bucketjournal.MissingError{Err: fs.ErrNotExist}, 5},
		{wpd.ErrUnavailable, 5},
		{wpd.ErrClosed, 5},
		{wpd.ErrArchived, 5},
		{blobstore.ErrArchived, 5},
		{fs.ErrPermission, 1},
		{fmt.Errorf("%w: %w", fs.ErrPermission, &googleapi.Error{Code: 403}), 5},
		{&blobstore.ProbeError{}, 7},
		{&blobstore.UnknownError{Cause: &blobstore.ProbeError{}}, 7},
		{&wpd.BusyError{}, 5},
		{context.DeadlineExceeded, 5},
		{api.ErrForbidden, 1},
		{&wpd.WrongClusterError{}, 4},
		{os.ErrDeadlineExceeded, 1},
		{wpd.ErrUncertain, 6},
		{fmt.Errorf("%w: %w", wpd.ErrUncertain, wpd.ErrUnavailable), 6},
		{&wpd.DataLossError{Err: fs.ErrNotExist}, 7},
		{&fragment.CorruptError{}, 7},
		{&wpd.LimitError{}, 8},
		{syscall.ENOSPC, 8},
		{WithCode(7, wpd.ErrNotFound), 7},
	} {
		code, _ := Classify(fmt.Errorf("wrapped: %w", c.err))
		require.Equal(t, c.code, code, "%T %v", c.err, c.err)
	}
	_, try := Classify(Advise(wpd.ErrUnavailable, "something else"))
	require.Equal(t, "something else", try)
}

func TestFullBucketIsNotBlamedOnTheCredentials(t *testing.T) {
	quota := fmt.Errorf("%w: %w", syscall.EDQUOT, &googleapi.Error{Code: 403})
	for err, want := range map[error]string{
		&node.BucketError{Err: quota}:          "raise the bucket's quota by at least",
		AdviseAccess(quota):                    "raise the bucket's quota by at least",
		&node.BucketError{Err: syscall.ENOSPC}: "free space on the bucket's disk",
	} {
		code, try := Classify(err)
		require.Equal(t, Unavailable, code, err)
		require.Contains(t, try, want, err)
	}
}

func TestStoreWithoutConditionsIsNotBlamedOnTheNetwork(t *testing.T) {
	refusal := fmt.Errorf("%w: %w", errors.ErrUnsupported, &googleapi.Error{Code: 501})
	for _, err := range []error{&node.BucketError{Err: refusal}, AdviseAccess(refusal)} {
		_, try := Classify(err)
		require.Contains(t, try, "conditional creates", err)
	}
}

func TestDefaultAdviceDoesNotHideOtherAdvice(t *testing.T) {
	_, try := Classify(AdviseByDefault(wpd.ErrUncertain, "general"))
	require.Equal(t, "general", try)
	_, try = Classify(AdviseByDefault(Advise(wpd.ErrUncertain, "specific"), "general"))
	require.Equal(t, "specific", try)
}
