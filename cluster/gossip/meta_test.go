package gossip

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func sampleMeta() Meta {
	return Meta{
		Member: true, Expect: 5, Boot: 7, Cluster: fragment.ClusterID{1}, Probe: fragment.Nonce{2},
		GRPC: strings.Repeat("g", AddressMax), Raft: strings.Repeat("r", AddressMax),
	}
}

func TestMetaCodec(t *testing.T) {
	for _, m := range []Meta{{}, sampleMeta()} {
		b := m.encode()
		require.LessOrEqual(t, len(b), metaBytesMax)
		got, err := decodeMeta(b)
		require.NoError(t, err)
		require.Equal(t, m, got)
		got, err = decodeMeta(append(b, "of a newer version"...))
		require.NoError(t, err)
		require.Equal(t, m, got)
		for i := range b {
			_, err := decodeMeta(b[:i])
			require.Error(t, err, i)
		}
	}
	b := sampleMeta().encode()
	b[0]++
	_, err := decodeMeta(b)
	require.ErrorContains(t, err, "speaks version 2")
}

func FuzzMeta(f *testing.F) {
	f.Add(sampleMeta().encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := decodeMeta(b)
		if err != nil {
			return
		}
		again, err := decodeMeta(m.encode())
		require.NoError(t, err)
		require.Equal(t, m, again)
	})
}
