package kafkaload

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each case is what happens to a transaction with offsets, and one record in each of two partitions.
func TestOutcomesFindAnomalies(t *testing.T) {
	type step func(*outcomes, *transaction) error
	var (
		ask     step = func(o *outcomes, x *transaction) error { o.askCommit(x); return nil }
		commit  step = func(o *outcomes, x *transaction) error { return o.told(x, true, "committed") }
		abort   step = func(o *outcomes, x *transaction) error { return o.told(x, false, "aborted") }
		read    step = func(o *outcomes, _ *transaction) error { return o.read(0, 0, 1, 1, map[int64]string{0: "0/0"}) }
		again   step = func(o *outcomes, _ *transaction) error { return o.read(0, 1, 2, 2, map[int64]string{1: "0/0"}) }
		skip    step = func(o *outcomes, _ *transaction) error { return o.read(1, 0, 1, 1, nil) }
		stable  step = func(o *outcomes, _ *transaction) error { return o.read(1, 0, 0, 1, nil) }
		moved   step = func(o *outcomes, _ *transaction) error { return o.fetched("id", 0) }
		unmoved step = func(o *outcomes, _ *transaction) error { return o.fetched("id", -1) }
	)
	run := func(steps ...step) (err error) {
		o := new(outcomes)
		x := o.begin("id", true)
		err = errors.Join(o.stored(o.intend(x, 0), 0), o.stored(o.intend(x, 1), 0))
		for _, s := range steps {
			err = errors.Join(err, s(o, x))
		}
		return err
	}
	require.NoError(t, run(ask, stable, read, commit, moved))
	require.NoError(t, run(stable, skip, ask, abort, unmoved))
	for name, steps := range map[string][]step{
		"read while open":     {read},
		"aborted read":        {ask, abort, read},
		"aborted offsets":     {ask, abort, moved},
		"lost":                {ask, commit, skip},
		"torn":                {ask, read, skip},
		"torn from offsets":   {ask, read, unmoved},
		"duplicate":           {ask, read, again},
		"early stable offset": {stable, ask, commit},
	} {
		require.NoError(t, run(steps[:len(steps)-1]...), name)
		require.Error(t, run(steps...), name)
	}
}
