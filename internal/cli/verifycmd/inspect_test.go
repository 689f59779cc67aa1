package verifycmd

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
)

var thirdKey = fragment.ChainKey(1, 3)

// thirdFragment returns object 3 of chain 1, with one entry of log 7.
func thirdFragment(t *testing.T) []byte {
	var entries fragment.BatchBuilder
	require.NoError(t, entries.Add(nil, []byte("the entry")))
	batch := entries.Finish(fragment.BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: 1, LowestSeq: 1})
	batch.Stamp(fragment.Stamp{Log: 7, Attachment: 1, Epoch: 1, From: 1, Time: 1})
	var b fragment.Builder
	b.Add(7, batch, 0)
	var d fragment.Directory
	b.Layout(&d)
	return slices.Concat(b.Freeze(fragment.Head{Kind: fragment.KindFragment, Epoch: 1, N: 3, Incarnation: 1}, &d).Parts...)
}

func inspected(key string, object []byte) *inspection {
	in := &inspection{Object: key, key: key, bytes: object, Size: int64(len(object))}
	in.decode(true, true)
	return in
}

func TestInspectShowsAWholeFragment(t *testing.T) {
	for _, key := range []string{thirdKey, "a local file"} {
		in := inspected(key, thirdFragment(t))
		require.NoError(t, in.err)
		j := in.json()
		require.True(t, j.OK)
		require.Equal(t, "fragment", j.Kind)
		require.Contains(t, j.Head, "incarnation")
		require.Len(t, j.Batches, 1)

		var out strings.Builder
		(&inspectPrinter{w: &out}).print(in)
		require.Contains(t, out.String(), `"the entry"`)
	}
}

func TestInspectSaysWhatIsWrong(t *testing.T) {
	whole := thirdFragment(t)
	require.True(t, errs.Has[*checked.MisplacedError](inspected(fragment.ChainKey(1, 4), whole).err))
	require.ErrorIs(t, inspected(thirdKey, bytes.Replace(whole, []byte("the entry"), []byte("an entry!"), 1)).err, fragment.ErrCorrupt)
	require.ErrorIs(t, inspected(fragment.ClusterKey, []byte(`{"version":`)).err, fragment.ErrCorrupt)
	require.ErrorContains(t, inspected(thirdKey, make([]byte, 500)).err, "neither the beginning nor the end")

	cut := inspected(thirdKey, whole[:len(whole)-1])
	require.ErrorIs(t, cut.err, fragment.ErrCorrupt)
	require.False(t, cut.json().OK)
	require.True(t, cut.json().Batches[0].OK, "what is left is shown")
}

func TestJSONKeysAreInSnakeCase(t *testing.T) {
	for field, want := range map[string]string{"N": "n", "LSN": "lsn", "TimeMin": "time_min", "KeyID": "key_id"} {
		require.Equal(t, want, snake(field))
	}
}
