package compat_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/compat"
)

// firstConditional is the first append to the log "conditional".
func firstConditional() wpd.Conditional {
	return wpd.Conditional{ID: "first", IfTail: 1, Entries: []wpd.Entry{{Data: []byte("one")}, {Data: []byte("two")}}}
}

// repeatConditional requires that the log knows the released append by its id. A later read shows that nothing was added.
func repeatConditional(t *testing.T, client *wpd.Client, l *compat.Log) {
	t.Helper()
	ack, err := client.AppendIf(t.Context(), l.Name, firstConditional())
	require.NoError(t, err)
	require.EqualValues(t, 1, ack.From)

	other := firstConditional()
	other.ID = "other"
	_, err = client.AppendIf(t.Context(), l.Name, other)
	require.ErrorAs(t, err, new(*wpd.TailError))
}

func (r *recorder) appendConditional() {
	const name = "conditional"
	r.create(name, wpd.LogConfig{})
	_, err := r.client.AppendIf(r.t.Context(), name, firstConditional())
	require.NoError(r.t, err)
	r.logs[name].Entries = readAll(r.t, r.log(name)) // with the headers that the node adds
}
