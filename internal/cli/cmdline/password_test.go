package cmdline

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/security/auth/secret"
)

func TestInvisibleTextInAPasswordIsStrippedOrNamed(t *testing.T) {
	utf16 := func(ascii string) string { return "\xff\xfe" + strings.Join(strings.Split(ascii, ""), "\x00") + "\x00" }
	longest := strings.Repeat("x", secret.PasswordBytesMax)
	for _, c := range []struct{ saved, want, says string }{
		{saved: "\ufeffpass word\r\n", want: "pass word"},
		{saved: "pass\u200bword", want: "password"},
		{saved: utf16("password\r\n"), want: "password"},
		{saved: utf16(longest + "\r\n"), want: longest},
		{saved: "می\u200cروم ❤\ufe0f", want: "می\u200cروم ❤\ufe0f"},
		{saved: "password \r\n", want: "password ", says: "ends with a space"},
		{saved: "pass\u00a0word", want: "pass\u00a0word", says: "no-break space"},
		{saved: "password\u2800", want: "password\u2800", says: "blank Braille pattern"},
		{saved: "pass\U0001d159word", want: "pass\U0001d159word", says: "unusual space"},
		{saved: "\u2801\u2803", want: "\u2801\u2803"},
		{saved: "\u202apassword", says: "U+202A at position 1"},
		{saved: "pass\u00adword", says: "U+00AD at position 5"},
		{saved: "pass\u200dword", says: "U+200D"},
		{saved: "password\x1a", says: "U+001A"},
		{saved: "p\xe4ssword", says: "not in UTF-8"},
	} {
		path := filepath.Join(t.TempDir(), "input")
		require.NoError(t, os.WriteFile(path, []byte(c.saved), 0o600))
		for _, file := range []string{"-", path} {
			var said strings.Builder
			cmd := new(cobra.Command)
			cmd.SetIn(strings.NewReader(c.saved))
			cmd.SetErr(&said)
			got, err := ReadPassword(cmd, file)
			require.Equal(t, c.want, got, "%q from %s", c.saved, file)
			switch {
			case c.want == "":
				require.ErrorContains(t, err, c.says)
			case c.says == "":
				require.Empty(t, said.String())
			default:
				require.Contains(t, said.String(), c.says)
			}
		}
	}
	_, err := secret.NewVerifier("\ufeffpassword")
	require.ErrorContains(t, err, "U+FEFF", "the Go client")
}
