package source

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/wpd-io/wpd/internal/security/certs"
)

// fileBytesMax is several times the size of a trust store with all public authorities.
const fileBytesMax = 4 << 20

// A setting is one entry of a properties file. The zero value is a setting that the file lacks.
type setting struct {
	key   string
	value string
	line  int
	read  bool
}

var (
	plainKey  = regexp.MustCompile(`^([a-z][a-z0-9]*([._-][a-z0-9]+)+|[A-Z]+(_[A-Z]+)+)$`)
	plainWord = regexp.MustCompile(`^[\w.,-]{1,24}$`)
)

// String names the setting. A key of an unusual form may be a stray part of a secret, and is left out.
func (s setting) String() string {
	if !plainKey.MatchString(s.key) {
		return fmt.Sprintf("line %d", s.line)
	}
	return fmt.Sprintf("%s (line %d)", s.key, s.line)
}

func (s setting) present() bool { return s.line != 0 }

// unsupported is the error for a setting that takes one of a few words. A longer value may have
// swallowed the next line, and is left out.
func (s setting) unsupported(want string) error {
	if !plainWord.MatchString(s.value) {
		return fmt.Errorf("%s: the value is not supported; want %s, without quotes or a comment", s, want)
	}
	return fmt.Errorf("%s: %s is not supported; want %s", s, s.value, want)
}

// properties remembers which settings were read, so that none is ignored in silence.
type properties struct {
	settings map[string]*setting
	warnings []string
}

// get returns the last setting of the file that has one of the names, and warns of those that it replaces.
func (p *properties) get(names ...string) (last setting) {
	var found []setting
	for _, name := range names {
		s := p.settings[name]
		if s == nil {
			continue
		}
		s.read = true
		found = append(found, *s)
		if s.line > last.line {
			last = *s
		}
	}
	for _, s := range found {
		if s.value != last.value {
			p.warnf("%s replaces line %d", last, s.line)
		}
	}
	return last
}

func (p *properties) unread() (unread []setting) {
	for _, s := range p.settings {
		if !s.read {
			unread = append(unread, *s)
		}
	}
	slices.SortFunc(unread, func(a, b setting) int { return cmp.Compare(a.line, b.line) })
	return unread
}

// checkEncoding refuses a setting that was read, and has bytes of another encoding. Comments and other settings may have them.
func (p *properties) checkEncoding() error {
	for _, s := range p.settings {
		if s.read && strings.ContainsRune(s.value, utf8.RuneError) {
			return fmt.Errorf(`%s: the value is not UTF-8; save the file as UTF-8, or write escapes such as \u00e4`, s)
		}
	}
	return nil
}

// warnUnused names the settings that were read, and have no effect.
func (p *properties) warnUnused(reason string, settings ...setting) {
	for _, s := range settings {
		if s.value != "" {
			p.warnf("%s has no effect, because %s", s, reason)
		}
	}
}

func (p *properties) warnf(format string, args ...any) {
	p.warnings = append(p.warnings, fmt.Sprintf(format, args...))
}

// readFile leaves the path out of its errors, because a key may stand where its path belongs.
func readFile(path string) (content []byte, err error) {
	f, err := os.Open(path)
	if err == nil {
		content, err = io.ReadAll(io.LimitReader(f, fileBytesMax+1))
		err = errors.Join(err, f.Close())
	}
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, pathErr.Err
	}
	if len(content) > fileBytesMax {
		return nil, fmt.Errorf("the file has more than %d MiB", fileBytesMax>>20)
	}
	return content, err
}

var (
	entry = regexp.MustCompile(`^([^=:\s\p{Zs}]*)[\s\p{Zs}]*[=:]?(.*)$`)
	// Only librdkafka has these settings.
	librdkafkaKey = regexp.MustCompile(`^(metadata\.broker\.list|enable\.ssl\..*|sasl\.(mechanisms|username|password|oauthbearer\.(method|client\.(id|secret)))|ssl\.(ca|certificate|key)\.(location|pem))$`)
	// Both kinds of client have these settings, and they can contain a backslash.
	sharedKey = regexp.MustCompile(`^ssl\.(key\.password|keystore\.(location|password))$`)
)

// readProperties reads a file of either kind. For Java a backslash begins an escape or continues
// a line, and for librdkafka it is text. The names of the settings show which kind is meant.
func readProperties(path string) (*properties, error) {
	content, err := readFile(path)
	if err != nil {
		return nil, err
	}
	text := certs.PlainText(content)
	if strings.ContainsRune(text, 0) {
		return nil, errors.New("it is not text, or is UTF-16 without a byte order mark; want a properties file in UTF-8, with lines such as security.protocol=SSL")
	}
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	librdkafka := slices.ContainsFunc(lines, func(line string) bool {
		return librdkafkaKey.MatchString(entry.FindStringSubmatch(line)[1])
	})
	p := &properties{settings: make(map[string]*setting)}
	for i := 0; i < len(lines); i++ {
		if lines[i] == "" || lines[i][0] == '#' || lines[i][0] == '!' {
			continue
		}
		parts := entry.FindStringSubmatch(lines[i])
		s := &setting{key: parts[1], value: parts[2], line: i + 1}
		if literal := librdkafkaKey.MatchString(s.key) || librdkafka && sharedKey.MatchString(s.key); !literal {
			var joined strings.Builder
			for continues(s.value) && i+1 < len(lines) {
				joined.WriteString(s.value[:len(s.value)-1])
				i++
				s.value = lines[i]
			}
			if s.value, err = unescape(joined.String() + s.value); err != nil {
				return nil, fmt.Errorf("%s: %w", s, err)
			}
		}
		s.value = strings.TrimSpace(s.value)
		if earlier := p.settings[s.key]; earlier != nil && earlier.value != s.value {
			p.warnf("%s replaces line %d", s, earlier.line)
		}
		p.settings[s.key] = s
	}
	if len(p.settings) == 0 {
		return nil, errors.New("it has no settings; want lines such as security.protocol=SSL")
	}
	return p, nil
}

// continues reports whether a line ends with a backslash that is not itself escaped.
func continues(line string) bool { return (len(line)-len(strings.TrimRight(line, `\`)))%2 == 1 }

var controls = map[rune]rune{'t': '\t', 'n': '\n', 'r': '\r', 'f': '\f'}

// unescape resolves Java's escapes. They count in UTF-16, so two of them can make one character.
func unescape(value string) (string, error) {
	var units []uint16
	runes := []rune(value)
	for i := 0; i < len(runes); i++ {
		if runes[i] != '\\' {
			units = utf16.AppendRune(units, runes[i])
			continue
		}
		i++
		switch {
		case i == len(runes):
		case runes[i] == 'u':
			unit, err := strconv.ParseUint(string(runes[i+1:min(i+5, len(runes))]), 16, 16)
			if err != nil || i+5 > len(runes) {
				return "", errors.New(`\u needs four hexadecimal digits; write a backslash as \\`)
			}
			units = append(units, uint16(unit))
			i += 4
		default:
			units = utf16.AppendRune(units, cmp.Or(controls[runes[i]], runes[i]))
		}
	}
	return string(utf16.Decode(units)), nil
}
