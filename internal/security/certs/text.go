package certs

import (
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// TokenBytesMax has room for an OIDC token with many groups, within the 16 KiB of a call's headers.
const TokenBytesMax = 12 << 10

// normalized drops byte order marks wherever they stand, because files get concatenated, and
// the zero-width spaces that come along when text is copied from a web page.
var normalized = strings.NewReplacer("\ufeff", "", "\u200b", "", "\r\n", "\n", "\r", "\n")

// PlainText returns a text file's content in UTF-8 with Unix line ends. It takes UTF-8, and UTF-16 with a byte
// order mark, which Windows PowerShell writes, for example. Invalid UTF-16 reads as U+FFFD.
func PlainText(b []byte) string {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), b) // these decoders reject nothing
	return normalized.Replace(string(text))
}

// A # inside a word is part of a secret.
var comment = regexp.MustCompile(`(^|\s)#.*`)

// withoutComment returns the secret on a line, or nothing.
func withoutComment(line string) string {
	return strings.TrimSpace(comment.ReplaceAllString(strings.TrimSpace(line), ""))
}

// ParseTokens returns the tokens of a file, one on each line and at least one. A token has at least
// bytesMin characters. Errors quote nothing of the content.
func ParseTokens(content []byte, bytesMin int) (tokens []string, _ error) {
	text := PlainText(content)
	if strings.ContainsRune(text, 0) {
		return nil, errors.New("it has zero bytes, so it is binary, UTF-32, UTF-16 without a byte order mark, or only in part UTF-16; save it as UTF-8")
	}
	for i, line := range strings.Split(text, "\n") {
		switch token := withoutComment(line); {
		case token == "":
		case strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }):
			return nil, fmt.Errorf("line %d has a space, or a character that is not printable ASCII; want only a token, or a comment that begins with #", i+1)
		case len(token) < bytesMin || len(token) > TokenBytesMax:
			return nil, fmt.Errorf("line %d has %d characters, want %d to %d", i+1, len(token), bytesMin, TokenBytesMax)
		default:
			tokens = append(tokens, token)
		}
	}
	switch {
	case len(tokens) > 0:
		return tokens, nil
	case strings.Contains(text, "#"):
		return nil, errors.New("it has only comments; want a token, on a line that does not begin with #")
	}
	return nil, errors.New("it is empty; want a token")
}

// TokenFile is a client's token, which is read again when its file changes. Safe for concurrent use.
type TokenFile struct{ file reloaded[string] }

// LoadToken reads a client's token file. Of several tokens the first counts: a root token file has
// several during a rotation, and each is valid. logger, which may be nil, hears of reloads.
func LoadToken(path string, logger *slog.Logger) (*TokenFile, error) {
	file, err := newReloader(logger, func(b [][]byte) (string, error) {
		tokens, err := ParseTokens(b[0], 1)
		if err != nil {
			return "", fmt.Errorf("%s: %w", path, err)
		}
		return tokens[0], nil
	}, path)
	if err != nil {
		return nil, fmt.Errorf("read the token: %w", err)
	}
	return &TokenFile{file}, nil
}

// Token returns the current token.
func (f *TokenFile) Token() string { return f.file.get() }

// Replaced reports whether the file has another token by now.
func (f *TokenFile) Replaced(token string) bool {
	return f.Token() != token || f.file.reload() == nil && f.Token() != token
}
