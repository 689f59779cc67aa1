package moment_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/maintenance/backup/moment"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	check  = peerv1.PauseStep_PAUSE_STEP_CHECK
	begin  = peerv1.PauseStep_PAUSE_STEP_BEGIN
	finish = peerv1.PauseStep_PAUSE_STEP_FINISH
	cancel = peerv1.PauseStep_PAUSE_STEP_CANCEL
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// meta applies some commands while the writers are paused.
type meta struct {
	state     *fsm.State
	meanwhile []*fsmpb.Command
}

func (m meta) apply(all ...*fsmpb.Command) {
	for _, c := range all {
		r := must(m.state.Apply(m.state.AppliedIndex()+1, c))
		must(r, r.Err)
	}
}

func (m meta) View(f func(*fsm.State)) { f(m.state) }

func (m meta) Freeze(context.Context) (*fsm.Frozen, error) {
	m.apply(m.meanwhile...)
	return m.state.Freeze(), nil
}

func start(name string) []*fsmpb.Command {
	return []*fsmpb.Command{
		fsm.NewRegisterBoot(fsm.Node{Identity: name, Name: name, Boot: 1, Feature: fsm.FeatureLevel}),
		fsm.NewGrantChain(name, 1, fsm.Grant{Window: 8}),
	}
}

func TestFailedAttemptLeavesNoWriterPaused(t *testing.T) {
	type steps = []peerv1.PauseStep
	for name, c := range map[string]struct {
		meanwhile []*fsmpb.Command
		failsAtB  peerv1.PauseStep
		stepsAtA  steps
		want      string
	}{
		"dead writer":   {failsAtB: check, stepsAtA: steps{check}, want: "node b"},
		"busy writer":   {failsAtB: begin, stepsAtA: steps{check, begin, cancel}, want: "node b"},
		"expired pause": {failsAtB: finish, stepsAtA: steps{check, begin, finish}, want: "node b"},
		"new writer":    {meanwhile: start("c"), stepsAtA: steps{check, begin, cancel}, want: "node c"},
		"take-over":     {meanwhile: []*fsmpb.Command{fsm.NewBeginSeal(2, 0, "a")}, stepsAtA: steps{check, begin, cancel}, want: "chain 2"},
	} {
		t.Run(name, func(t *testing.T) {
			m := meta{fsm.New(), c.meanwhile}
			m.apply(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
			m.apply(start("a")...)
			m.apply(start("b")...)
			var taken steps
			call := func(_ context.Context, q *peerv1.PauseWritesRequest) (*peerv1.PauseWritesResponse, error) {
				if q.Identity == "a" {
					taken = append(taken, q.Step)
				} else if q.Step == c.failsAtB {
					return nil, api.ErrUnavailable
				}
				return &peerv1.PauseWritesResponse{}, nil
			}
			_, err := moment.Cluster{Meta: m, Call: call}.Take(t.Context(), time.Time{})
			require.ErrorContains(t, err, c.want)
			require.Equal(t, c.stepsAtA, taken)
		})
	}
}
