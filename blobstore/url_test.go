package blobstore_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
)

func TestURLThatWouldBeCutShort(t *testing.T) {
	dir := t.TempDir()
	for url, want := range map[string]string{
		"file://" + dir + "/C#/tour":               "%23",
		"file://" + dir + "/C#":                    "%23",
		"file://" + dir + "/x?prefix=a/#b/":        "%23",
		"file://" + dir + "/why?/tour":             "%3F",
		"file://" + dir + "/why?":                  "%3F",
		"file://" + dir + "/100%/tour":             "%25",
		"file://" + dir + "/x?prefix=a/&prefix=b/": "prefix is given 2 times",
		"mem://?key=hunter#hunter":                 "%23",
	} {
		_, err := blobstore.Open(t.Context(), url, blobstore.Options{})
		require.ErrorIs(t, err, blobstore.ErrURL, url)
		require.ErrorContains(t, err, want, url)
		require.EqualError(t, blobstore.CheckURL(url), err.Error())
		require.NotContains(t, err.Error()+blobstore.Redact(url), "hunter")
	}
	made, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, made)
}
