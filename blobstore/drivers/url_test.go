package drivers_test

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
)

func TestSecondQuestionMark(t *testing.T) {
	const advice = "between parameters"
	for _, url := range []string{
		"s3://b?region=eu-central-1?prefix=second/",
		"s3://b?region=eu-central-1?key=hunter",
		"s3://b?prefix=a/?region=eu-central-1",
	} {
		err := drivers.CheckURL(url)
		require.ErrorIs(t, err, drivers.ErrURL, url)
		require.ErrorContains(t, err, advice, url)
		require.NotContains(t, err.Error(), "hunter")
	}
	const local = "s3://b?endpoint=http://127.0.0.1:1&anonymous=true&region=any"
	_, err := drivers.Open(t.Context(), local+"&use_path_style=true?prefix=a/", blobstore.Options{})
	require.ErrorContains(t, err, advice)

	for url, warns := range map[string]bool{local + "&prefix=why?/": true, "mem://?prefix=why?/": true, "mem://?prefix=why%3F/": false} {
		var said strings.Builder
		b, err := drivers.Open(t.Context(), url, blobstore.Options{Logger: slog.New(slog.NewTextHandler(&said, nil))})
		require.NoError(t, err, url)
		require.NoError(t, b.Close())
		require.Equal(t, warns, strings.Contains(said.String(), advice), url)
	}
}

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
		_, err := drivers.Open(t.Context(), url, blobstore.Options{})
		require.ErrorIs(t, err, drivers.ErrURL, url)
		require.ErrorContains(t, err, want, url)
		require.EqualError(t, drivers.CheckURL(url), err.Error())
		require.NotContains(t, err.Error()+blobstore.Redact(url), "hunter")
	}
	made, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, made)
}
