//go:build test

package milvus

import (
	"crypto/rand"
	"os"
	"testing"

	"github.com/milvus-io/milvus/pkg/v2/streaming/util/message"
	"github.com/milvus-io/milvus/pkg/v2/streaming/util/types"
	"github.com/milvus-io/milvus/pkg/v2/streaming/walimpls"
	"github.com/stretchr/testify/require"
)

func server(t *testing.T) builder {
	addr := os.Getenv("WPD_TEST_ADDR")
	require.NotEmpty(t, addr, "run this test with .ci/milvus/run, which starts a server")
	return builder{addr}
}

func TestMilvusFramework(t *testing.T) {
	walimpls.NewWALImplsTestFramework(t, 1000, server(t)).Run()
}

// Milvus's framework only ever raises the term.
func TestLowerTermIsFenced(t *testing.T) {
	o, err := server(t).Build()
	require.NoError(t, err)
	defer o.Close()
	name := rand.Text()
	open := func(term int64) (walimpls.WALImpls, error) {
		return o.Open(t.Context(), &walimpls.OpenOption{Channel: types.PChannelInfo{Name: name, Term: term, AccessMode: types.AccessModeRW}})
	}
	msg := message.CreateTestEmptyInsertMesage(1, map[string]string{})

	old, err := open(1)
	require.NoError(t, err)
	defer old.Close()
	successor, err := open(2)
	require.NoError(t, err)
	defer successor.Close()

	_, err = old.Append(t.Context(), msg)
	require.ErrorIs(t, err, walimpls.ErrFenced)
	_, err = open(1)
	require.ErrorIs(t, err, walimpls.ErrFenced)
	_, err = successor.Append(t.Context(), msg)
	require.NoError(t, err)
}
