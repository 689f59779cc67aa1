package drivers_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/testcluster/stores"
)

// TestSuiteStores runs the suite on a real server of each kind.
func TestSuiteStores(t *testing.T) {
	stores.Each(t, func(t *testing.T, s *stores.Server) { runSuite(t, s.URL(t)) })
}

// TestLargeConflict: a server that refuses 15 MiB before it has read them may cut
// the connection in place of an answer. A create says the truth all the same.
func TestLargeConflict(t *testing.T) {
	stores.Each(t, func(t *testing.T, s *stores.Server) {
		b, err := drivers.Open(t.Context(), s.URL(t), blobstore.Options{})
		require.NoError(t, err)
		defer func() { require.NoError(t, b.Close()) }()
		ours, theirs := bytes.Repeat([]byte("ours"), 15<<18), bytes.Repeat([]byte("them"), 15<<18)
		require.NoError(t, b.Create(t.Context(), "k", theirs))
		for range 5 {
			exists, ok := errors.AsType[*blobstore.ExistsError](b.Create(t.Context(), "k", ours))
			require.True(t, ok)
			require.EqualValues(t, len(theirs), exists.Size)
			require.NoError(t, b.Create(t.Context(), "k", theirs), "it is known for our own")
		}
	})
}

// TestListPages: a listing goes on where a page of the store ends. Azure's are the
// largest, of 5,000 keys.
func TestListPages(t *testing.T) {
	s := stores.Start(t, stores.Azure)
	s.Setenv(t)
	b, err := drivers.Open(t.Context(), s.URL(t), blobstore.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, b.Close()) }()
	var creates errgroup.Group
	creates.SetLimit(16)
	want := make([]string, 5050)
	for i := range want {
		want[i] = fmt.Sprintf("k/%04d", i)
		creates.Go(func() error { return b.Create(t.Context(), want[i], []byte("x")) })
	}
	require.NoError(t, creates.Wait())
	var got []string
	for key, err := range b.List(t.Context(), "k/", want[0]) {
		require.NoError(t, err)
		got = append(got, key)
	}
	require.Equal(t, want[1:], got)

	// The server starts at the key: a page of earlier keys would yield an empty one.
	got = nil
	for key, err := range b.Raw().List(t.Context(), "k/", want[5010]) {
		require.NoError(t, err)
		got = append(got, key)
	}
	require.Equal(t, want[5011:], got)
}
