package raftstream

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func sampleHello() Hello {
	return Hello{
		Verdict: VerdictRemoved, Cluster: fragment.ClusterID{1, 2}, Boot: 7, Nonce: fragment.Nonce{3},
		From: strings.Repeat("f", helloIDMax), To: "n2-0123456789abcdef",
	}
}

func TestHelloCodec(t *testing.T) {
	for _, h := range []Hello{{}, {Reach: true}, sampleHello()} {
		b := h.Encode()
		require.Len(t, b, HelloBytes)
		got, err := decodeHello(b)
		require.NoError(t, err)
		require.Equal(t, h, got)
	}
	whole := sampleHello().Encode()
	for i := range len(whole) * 8 {
		b := bytes.Clone(whole)
		b[i/8] ^= 1 << (i % 8)
		_, err := decodeHello(b)
		require.Errorf(t, err, "bit %d flipped", i)
	}
	newer := bytes.Clone(whole)
	newer[len(HelloMagic)]++
	_, err := decodeHello(newer)
	require.ErrorContains(t, err, "speaks version 2")
	require.Equal(t, "verdict 99", Verdict(99).String())
	require.Equal(t, "removed from the cluster", VerdictRemoved.String())
}

func FuzzHello(f *testing.F) {
	f.Add(sampleHello().Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) != HelloBytes {
			return
		}
		h, err := decodeHello(b)
		if err != nil {
			return
		}
		again, err := decodeHello(h.Encode())
		require.NoError(t, err)
		require.Equal(t, h, again)
	})
}
