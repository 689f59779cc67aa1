package config

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
)

func TestJournalBucketsAsPeopleWriteThem(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "x")
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "there"), 0o700))
	t.Chdir(dir)
	local := func(name string) string { return cmdline.FileURL(filepath.Join(dir, name)) }
	two := []string{"s3://a?region=r", "s3://b"}
	for _, c := range []struct {
		flags, variable, file string
		want                  []string
	}{
		{flags: "--journal-buckets s3://a?region=r,s3://b", want: two},
		{flags: "--journal-buckets s3://a?region=r,,s3://b", want: []string{two[0], "", two[1]}}, // the node refuses this
		{flags: "--journal-buckets s3://a?region=r --journal-buckets s3://b", want: two},
		{variable: " s3://a?region=r , s3://b ", want: two},
		{file: "journal_buckets: s3://a?region=r, s3://b", want: two},
		{file: "journal_buckets:\n  - s3://a?region=r\n  - s3://b", want: two},
		{flags: "--journal-buckets s3://c", variable: "s3://a", file: "journal_buckets: [s3://b]", want: []string{"s3://c"}},
		{variable: "s3://a", file: "journal_buckets: [s3://b]", want: []string{"s3://a"}},
		{flags: "--journal-buckets none", variable: "s3://a"},
		{file: "journal_buckets: []"},
		{variable: "s3://a?region=r,./new,there", want: []string{"s3://a?region=r", local("new"), local("there")}},
		{variable: "s3://a?prefix=x%2Cy/&endpoint=http://h,s3://b", want: []string{"s3://a?prefix=x%2Cy/&endpoint=http://h", "s3://b"}},
		// The node refuses this. As a directory it would keep acknowledged entries on the local disk.
		{variable: "fast--use1-az4--x-s3", want: []string{"fast--use1-az4--x-s3"}},
	} {
		args := words(c.flags)
		if c.file != "" {
			args = append(args, "--config", "%FILE%")
		}
		s, err := loadSettings(t, args, []string{"WPD_JOURNAL_BUCKETS=" + c.variable}, c.file)
		require.NoError(t, err, c)
		require.Equal(t, c.want, s.Node.JournalBuckets, c)
	}
}

func TestJournalBucketsHideSecrets(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	for _, list := range []string{
		"azblob://a?sig=hunter2,hunter2", "azblob://a?sig=hunter2," + file, "s3://a?endpoint=http://u:hunter2,hunter2@h,nonsense://b?sig=hunter2",
		"s3://a?endpoint=http://u:hunter2,hunter2@h&other=http://h",
	} {
		s, err := loadSettings(t, nil, []string{"WPD_JOURNAL_BUCKETS=" + list, "WPD_BUCKET=s3://main", "WPD_STATELESS=true"}, "")
		require.NoError(t, err)
		require.NotContains(t, s.lookup("journal_buckets").shown(), "hunter2")
		if err := s.Config().Validate(); err != nil {
			require.NotContains(t, err.Error(), "hunter2")
		}
	}
}

func TestMistypedJournalBucketIsNoPartOfTheOneBefore(t *testing.T) {
	s, err := loadSettings(t, nil, []string{"WPD_JOURNAL_BUCKETS=s3://a?region=r,logs-b,s3://c", "WPD_BUCKET=s3://main", "WPD_STATELESS=true"}, "")
	require.NoError(t, err)
	require.ErrorContains(t, s.Config().Validate(), "journal bucket number 2: bad bucket URL: no scheme")
}

func TestJournalBucketsWithAnotherSeparatorAreRefused(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "odd; name ")
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "old ", "disk"), 0o700))
	t.Chdir(dir)
	validate := func(list string) error {
		s, err := loadSettings(t, nil, []string{"WPD_JOURNAL_BUCKETS=" + list, "WPD_BUCKET=./main", "WPD_STATELESS=true"}, "")
		require.NoError(t, err)
		return s.Config().Validate()
	}
	for _, list := range []string{
		"./a ./b ./c", "./h;./i", "./h; i", "./a:./b", "./a /b", "./a|../b", "./a\n./b", "./a s3://b", "s3://a s3://b", "s3://a?region=r;s3://b",
		"./new disk/j",
	} {
		require.ErrorContains(t, validate(list), "put commas between them", list)
	}
	for _, list := range []string{"./a, ./b", "./old /disk", "./old /disk/j", "s3://a?endpoint=http://localhost:9000"} {
		require.NoError(t, validate(list), list)
	}
}
