package bucketjournal

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLostWithMachine(t *testing.T) {
	for _, c := range []struct{ main, journals, want string }{
		{"s3://main", "file:///a", "file:///a"},
		{"gs://main", "file:///a s3://b file:///c", "file:///a file:///c"},
		{"s3://main", "file:///a s3://b", ""},
		{"s3://main", "file:///a s3://b s3://c", ""},
		{"s3://main", "", ""},
		{"file:///main", "file:///a", ""},
		{"mem://", "file:///a", ""},
		{"", "file:///a", ""},
	} {
		require.Equal(t, c.want, strings.Join(LostWithMachine(c.main, strings.Fields(c.journals)), " "), "%+v", c)
	}
}
