package metalog

import (
	"encoding/binary"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
)

var update = flag.Bool("update", false, "write the golden files anew")

// goldenRecords returns the records in testdata, by file name.
func goldenRecords(t testing.TB) map[string]*Record {
	record := func(index uint64, fence bool, commands ...*fsmpb.Command) *Record {
		r := &Record{Head: Head{ID: checkpoint.ID{Incarnation: 2, Index: index}, Fence: fence, Nonce: fragment.Nonce{1, 2, 3}, Cluster: fragment.ClusterID{4, 5, 6}}}
		for _, c := range commands {
			b, err := fsm.Encode(c)
			require.NoError(t, err)
			r.Commands = append(r.Commands, b)
		}
		return r
	}
	return map[string]*Record{
		"fence":  record(26, true, fsm.NewRegisterBoot(fsm.Node{Identity: "n1-00", Name: "n1", Boot: 3, Nonce: fragment.Nonce{1, 2, 3}, Feature: 6})),
		"record": record(27, false, fsm.NewCreateLog("orders", fsm.LogConfig{EntryBytesMax: 1000}, 7), fsm.NewDeleteLog(9)),
	}
}

func requireGolden(t *testing.T, name string, b []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		require.NoError(t, os.WriteFile(path, b, 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, want, b, name)
}

func TestGolden(t *testing.T) {
	records := goldenRecords(t)
	for name, r := range records {
		b := r.Encode()
		requireGolden(t, name, b)
		decoded, err := Decode(Key(r.ID), b)
		require.NoError(t, err)
		require.Equal(t, r, decoded)
		for i := range b {
			_, err := Decode(Key(r.ID), b[:i])
			require.ErrorIs(t, err, fragment.ErrCorrupt, "cut at byte %d", i)
			b[i] ^= 1
			_, err = Decode(Key(r.ID), b)
			require.ErrorIs(t, err, fragment.ErrCorrupt, "changed at byte %d", i)
			b[i] ^= 1
		}
	}
	require.Equal(t, "metadata/0000000000000002-000000000000001b", Key(records["record"].ID))
	require.Equal(t, "takeovers/0000000000000002-000000000000000b", stopKey(2, 11))
	requireGolden(t, "stop-request", []byte(stopRequest))
}

// FuzzDecode gives its input a checksum, so that the fuzzer gets past that check.
func FuzzDecode(f *testing.F) {
	for _, r := range goldenRecords(f) {
		b := r.Encode()
		f.Add(Key(r.ID), b[:len(b)-checksumLen])
	}
	f.Fuzz(func(t *testing.T, key string, body []byte) {
		b := binary.LittleEndian.AppendUint32(slices.Clone(body), fragment.Checksum(body))
		r, err := Decode(key, b)
		if err != nil {
			require.True(t, errors.Is(err, fragment.ErrCorrupt) || errs.Has[*fragment.VersionError](err), "%v", err)
			return
		}
		require.Equal(t, key, Key(r.ID))
		require.NotEmpty(t, r.Commands)
		require.Equal(t, b, r.Encode())
	})
}
