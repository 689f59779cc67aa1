package retries

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

var failures = map[string]error{
	"moved":           &api.ElsewhereError{},
	"unavailable":     api.ErrUnavailable,
	"busy":            &api.BusyError{},
	"closed":          api.ErrClosed,
	"uncertain":       api.ErrUncertain,
	"canceled":        context.Canceled,
	"deadline":        context.DeadlineExceeded,
	"producer":        api.ErrUnknownProducer,
	"unauthenticated": api.ErrUnauthenticated,
	"store":           storecall.ErrUnavailable,
	"create":          storecall.ErrUnknown,
	"invalid":         api.ErrInvalid,
	"lost":            &api.DataLossError{Err: errors.New("missing")},
}

// policies has each policy with the failures after which it makes another attempt.
var policies = map[string]struct {
	Policy
	retried string
}{
	"AtWriter":           {AtWriter, "moved"},
	"Post":               {Post, "moved unavailable closed"},
	"RepeatablePost":     {RepeatablePost, "moved unavailable closed uncertain"},
	"OvertakingPost":     {OvertakingPost, "producer"},
	"Watch":              {Watch, "moved unavailable busy closed canceled deadline"},
	"FollowEntries":      {FollowEntries, "moved unavailable closed canceled deadline"},
	"RemoteRead":         {RemoteRead, "moved unavailable busy closed"},
	"Follow":             {Follow, "unavailable busy"},
	"Cursor":             {Cursor, "unavailable busy"},
	"RepeatableCursor":   {RepeatableCursor, "unavailable busy uncertain"},
	"OpenStream":         {OpenStream, "moved unavailable uncertain canceled deadline"},
	"Resend":             {Resend, "moved unavailable busy uncertain canceled deadline"},
	"BorrowProducer":     {BorrowProducer, "moved unavailable uncertain canceled deadline producer"},
	"DeduplicatedAppend": {DeduplicatedAppend, "unavailable busy uncertain"},
	"CommitSnapshot":     {CommitSnapshot, "moved unavailable busy uncertain"},
	"LargeValue":         {LargeValue, "unavailable busy"},
	"Import":             {Import, "moved unavailable busy uncertain"},
	"AppendRecords":      {AppendRecords, "unavailable busy uncertain"},
	"Outage":             {Outage, "unavailable busy"},
	"FollowerCommit":     {FollowerCommit, "unavailable busy uncertain"},
	"ExportPass":         {ExportPass, "unavailable busy store create deadline"},
	"BackupSnapshot":     {BackupSnapshot, "unavailable busy"},
}

// script is a call that gives the answers in turn, and then repeats the last one.
type script struct {
	answers  []error
	attempts int
}

func answering(answers ...error) *script { return &script{answers: answers} }

func (s *script) try() error {
	answer := s.answers[min(s.attempts, len(s.answers)-1)]
	s.attempts++
	return answer
}

func TestEveryPolicyWithEveryFailure(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for name, p := range policies {
			retried := strings.Fields(p.retried)
			require.Subset(t, slices.Collect(maps.Keys(failures)), retried, name)
			for kind, failure := range failures {
				call := answering(fmt.Errorf("wrapped: %w", failure), nil)
				err := p.Call(t.Context(), call.try)
				if slices.Contains(retried, kind) {
					require.NoError(t, err, "%s after %s", name, kind)
					require.Equal(t, 2, call.attempts, "%s after %s", name, kind)
				} else {
					require.ErrorIs(t, err, failure, "%s after %s", name, kind)
					require.Equal(t, 1, call.attempts, "%s after %s", name, kind)
				}
			}
		}
	})
}

func TestUnknownOutcomeNeverLooksRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for name, p := range policies {
			for kind, later := range failures {
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				err := p.Call(ctx, answering(api.ErrUncertain, later).try)
				cancel()
				require.ErrorIs(t, err, api.ErrUncertain, "%s, then %s", name, kind)
				if p.Retries(api.ErrUncertain) {
					require.ErrorIs(t, err, later, "%s, then %s", name, kind)
				}
			}
			err := p.Call(t.Context(), answering(api.ErrUnavailable, api.ErrInvalid).try)
			require.NotErrorIs(t, err, api.ErrUncertain, name)

			err = p.Call(t.Context(), answering(api.ErrUnauthenticated).try)
			require.Equal(t, name == "AppendRecords", errors.Is(err, api.ErrUncertain), name)
		}
	})
}

func TestAfterUnknownDecidesTheResult(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		decided := errors.New("decided")
		p := DeduplicatedAppend.AfterUnknown(func(error) error { return decided })
		require.Equal(t, decided, p.Call(t.Context(), answering(api.ErrUncertain, api.ErrInvalid).try))
		require.Equal(t, api.ErrInvalid, p.Call(t.Context(), answering(api.ErrUnavailable, api.ErrInvalid).try))
	})
}

func TestCallGivesUp(t *testing.T) {
	stopped := errors.New("stopped")
	for name, c := range map[string]struct {
		policy      Policy
		least, most time.Duration
		attempts    int // 0: it depends on chance
		want        error
	}{
		"patience":     {policy: Outage.WithPatience(5 * time.Second), least: 6 * time.Second, most: 6 * time.Second, attempts: 7, want: api.ErrUnavailable},
		"of an import": {policy: Import, least: 2 * time.Minute, most: 2*time.Minute + time.Second, want: api.ErrUnavailable},
		"attempts":     {policy: BackupSnapshot, least: 8 * time.Second, most: 17 * time.Second, attempts: 8, want: api.ErrUnavailable},
		"the caller":   {policy: Outage.OnRetry(func(error) error { return stopped }), attempts: 1, want: stopped},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				began := time.Now()
				call := answering(api.ErrUnavailable)
				require.Equal(t, c.want, c.policy.Call(t.Context(), call.try))
				require.WithinRange(t, time.Now(), began.Add(c.least), began.Add(c.most))
				if c.attempts != 0 {
					require.Equal(t, c.attempts, call.attempts)
				}
			})
		})
	}
}

func TestCallEndsWithItsContext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cause := errors.New("out of time")
		ctx, cancel := context.WithTimeoutCause(t.Context(), 2500*time.Millisecond, cause)
		defer cancel()
		notices := 0
		p := Outage.OnRetry(func(error) error {
			notices++
			return nil
		})
		for range 2 { // during a pause, and before the call
			err := p.Call(ctx, answering(api.ErrUnavailable).try)
			require.ErrorIs(t, err, api.ErrUnavailable)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorIs(t, err, cause)
			require.Equal(t, 3, notices)
		}
	})
}
