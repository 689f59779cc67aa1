package check

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Token is the token that comes closest to the ACLs of one principal.
type Token struct {
	Principal string   `json:"principal"`
	Command   []string `json:"command,omitempty"` // its words; none if nothing can be granted
	Notes     []string `json:"notes,omitempty"`
}

// tokensOf returns a Token for each principal of the ACLs.
func tokensOf(acls []acl, existing map[kmsg.ACLResourceType][]string) (tokens []Token) {
	var principals []string
	for _, a := range acls {
		principals = append(principals, a.principal)
	}
	slices.Sort(principals)
	principals = slices.Compact(principals)
	subjects := make(map[string]int)
	for _, principal := range principals {
		subjects[commonName(strings.TrimPrefix(principal, "User:"))]++
	}
	taken := make(map[string]bool)
	for _, principal := range principals {
		name, flags, note := loginOf(principal, subjects)
		token := Token{Principal: principal}
		var grants []string
		if name != "" {
			grants, token.Notes = grantsOf(principal, acls, existing)
		}
		if note != "" {
			token.Notes = slices.Insert(token.Notes, 0, note)
		}
		if len(grants) > 0 {
			token.Command = append([]string{"wpd", "token", "create", tokenName(name, taken)}, flags...)
		} else if name != "" {
			token.Notes = append(token.Notes, "no token: nothing can be granted")
		}
		for _, grant := range grants {
			token.Command = append(token.Command, "--allow", grant)
		}
		tokens = append(tokens, token)
	}
	return tokens
}

var distinguishedName = regexp.MustCompile(`^(?i:CN|OU|O|L|ST|C|DC|UID|STREET|EMAILADDRESS|SERIALNUMBER|[0-9]+(\.[0-9]+)+)=`)

// loginOf returns a name for a principal's token, and the flags of its login. Without a name there is no token.
func loginOf(principal string, subjects map[string]int) (name string, flags []string, note string) {
	user, isUser := strings.CutPrefix(principal, "User:")
	subject := commonName(user)
	switch {
	case !isUser:
		return "", nil, "no token: the source does not tell who belongs to this principal; what it is denied is withheld from every user"
	case user == "*":
		return "any-user", nil, "the other tokens include these grants; this one is for the users that no ACL names"
	case user == "ANONYMOUS":
		return "anonymous", nil, "wpd grants nothing without a login, so these clients need this token's secret"
	case !distinguishedName.MatchString(user) && printable(user, 255):
		return user, []string{"--user", user}, ""
	case !distinguishedName.MatchString(user):
		return "", nil, "no token: a user's name has 1 to 255 bytes of printable text"
	case !printable(subject, 512):
		return "", nil, "no token: wpd needs exactly one common name; or give --certificate a DNS name or URI of the certificate"
	case subjects[subject] > 1:
		return "", nil, "no token: another principal has the same common name; give --certificate a DNS name or URI of the certificate"
	}
	return subject, []string{"--certificate", subject}, "wpd compares only this name, and not the rest of the certificate's subject"
}

func printable(text string, bytesMax int) bool {
	return text != "" && len(text) <= bytesMax && utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
}

var (
	attribute = regexp.MustCompile(`\s*([^=,+]+)=((?:\\.|[^,+\\])*)[,+]?`)
	escaped   = regexp.MustCompile(`\\([0-9A-Fa-f]{2}|.)`)
)

// commonName returns the common name in a subject of RFC 2253, or "" unless it has exactly one, as plain text.
func commonName(subject string) string {
	var names []string
	for _, a := range attribute.FindAllStringSubmatch(subject, -1) {
		if strings.EqualFold(a[1], "CN") {
			names = append(names, a[2])
		}
	}
	if len(names) != 1 || strings.HasPrefix(names[0], "#") || strings.HasPrefix(names[0], `"`) {
		return ""
	}
	return escaped.ReplaceAllStringFunc(names[0], func(escape string) string {
		if b, err := hex.DecodeString(escape[1:]); err == nil {
			return string(b)
		}
		return escape[1:]
	})
}

var notInName = regexp.MustCompile(`[^A-Za-z0-9._@:/-]+`)

// tokenName returns a valid name that is not taken yet, and takes it.
func tokenName(wanted string, taken map[string]bool) string {
	base := strings.TrimLeft(notInName.ReplaceAllString(wanted, "-"), "._@:/-")
	base = cmp.Or(base[:min(len(base), 200)], "user")
	name := base
	for n := 2; taken[name]; n++ {
		name = fmt.Sprintf("%s-%d", base, n)
	}
	taken[name] = true
	return name
}
