package streams

import (
	"encoding/json"
	"fmt"
	"mime"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Attributes are what a stream was created with. Only the content type and the time to live can change. A log that
// was not created over HTTP has no others.
type Attributes struct {
	ContentType string `json:"type,omitempty"`
	// Retyped says that the content type was set after the log could have got entries. Those
	// that were posted before were not checked against it.
	Retyped bool `json:"retyped,omitempty"`
	// TTL is after how many seconds without a read or an append the stream expires; nil: never.
	TTL *int64 `json:"ttl,omitempty"`
	// KeptUntil is the earliest expiry after a change of TTL. Earlier reads may not have been recorded as use.
	KeptUntil fragment.Micros `json:"kept,omitempty"`
	// ExpiresAt is when the stream expires; nil: never.
	ExpiresAt *fragment.Micros `json:"expires,omitempty"`
	// Fork and Content are digests of the fork headers and of the first content. They tell
	// a repeated request to create the stream from a different one.
	Fork    string `json:"fork,omitempty"`
	Content string `json:"content,omitempty"`
	// Start is the LSN of the first content.
	Start fragment.LSN `json:"start,omitempty"`
}

// String returns the form that the metadata store.
func (a Attributes) String() string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(a) // strings and integers always encode
	return strings.TrimSpace(b.String())
}

// ParseAttributes reverses String. The empty string has no attributes.
func ParseAttributes(s string) (a Attributes, err error) {
	if s == "" {
		return a, nil
	}
	if err := json.Unmarshal([]byte(s), &a); err != nil {
		return a, fmt.Errorf("the log's attributes %q: %w", s, err)
	}
	return a, nil
}

// Inherited returns the stored attributes of a fork that is not created over HTTP. It has the
// source's content type, and no expiry that its creator has not asked for.
func Inherited(source string) string {
	a, err := ParseAttributes(source)
	if err != nil || a.ContentType == "" {
		return ""
	}
	return Attributes{ContentType: a.ContentType, Retyped: a.Retyped}.String()
}

// contentTypeBytesMax is also the limit of the header Content-Type.
const contentTypeBytesMax = 255

// CheckContentType refuses what cannot be sent as a Content-Type. Errors: api.ErrInvalid.
func CheckContentType(s string) error {
	media, _, err := mime.ParseMediaType(s)
	if err != nil || !strings.Contains(media, "/") || len(s) > contentTypeBytesMax || strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' }) {
		return fmt.Errorf("%w: the content type is %.80q; want a media type of at most %d bytes, such as application/json or text/plain", api.ErrInvalid, s, contentTypeBytesMax)
	}
	return nil
}

// Retype returns the stored attributes of an existing log with another content type. An empty
// one changes nothing. Errors: api.ErrInvalid.
func Retype(stored, contentType string) (_ string, changed bool, _ error) {
	a, err := ParseAttributes(stored)
	if err != nil || contentType == "" || contentType == a.ContentType {
		return stored, false, err
	}
	a.ContentType, a.Retyped = contentType, true
	return a.String(), true, CheckContentType(contentType)
}

// WithTTL adds a time to live to the stored attributes of a new log, unless it is 0 or they have an expiry.
func WithTTL(stored string, ttl time.Duration) (string, error) {
	a, err := ParseAttributes(stored)
	if err != nil || ttl == 0 || MayExpire(stored) {
		return stored, err
	}
	a.TTL = new(int64(ttl / time.Second))
	return a.String(), nil
}

// ChangeGrace is how long a log lasts at least after a change of its time to live. The readers that were open before must
// notice the change, and renew the log, within it.
const ChangeGrace = time.Minute

// ChangeTTL returns the stored attributes of an existing log with another time to live, or with none for 0.
// Errors: api.ErrInvalid.
func ChangeTTL(stored string, ttl time.Duration, now time.Time) (_ string, changed bool, _ error) {
	a, err := ParseAttributes(stored)
	switch {
	case err != nil || ttl == a.timeToLive():
		return stored, false, err
	case a.ExpiresAt != nil:
		return stored, false, fmt.Errorf("%w: the log expires at a fixed time (Stream-Expires-At), so it cannot get a time to live", api.ErrInvalid)
	}
	a.TTL = nil
	a.KeptUntil = 0
	if ttl != 0 {
		a.TTL = new(int64(ttl / time.Second))
		a.KeptUntil = fragment.Micros(now.Add(max(ttl, ChangeGrace)).UnixMicro())
	}
	if a == (Attributes{}) {
		return "", true, nil
	}
	return a.String(), true, nil
}

func (a Attributes) timeToLive() time.Duration {
	if a.TTL == nil {
		return 0
	}
	return time.Duration(*a.TTL) * time.Second
}

// Describe adds what stored attributes say to a log's description. Those that cannot be parsed
// add nothing; a request for the stream reports them.
func Describe(stored string, info *api.LogInfo) {
	a, _ := ParseAttributes(stored)
	info.Config.ContentType = a.ContentType
	if a.TTL != nil {
		info.TTL = a.timeToLive()
		info.Config.TTL = info.TTL
	}
	if a.ExpiresAt != nil {
		info.ExpiresAt = time.UnixMicro(int64(a.Expiry(0)))
	}
}

// MayExpire reports, without parsing them, whether stored attributes can have an expiry.
func MayExpire(s string) bool {
	return strings.Contains(s, `"ttl":`) || strings.Contains(s, `"expires":`)
}

const second = fragment.Micros(time.Second / time.Microsecond)

// Expiry returns when a stream expires that was last used at a time; 0: never.
func (a Attributes) Expiry(used fragment.Micros) fragment.Micros {
	switch {
	case a.ExpiresAt != nil:
		return max(*a.ExpiresAt, 1)
	case a.TTL != nil:
		return max(used+fragment.Micros(*a.TTL)*second, a.KeptUntil)
	}
	return 0
}

// RenewalStep is how far the last use of a stream with a TTL may be ahead of the stored one.
// So reads cost at most one write for each step. A new writer assumes the whole step, and the
// stream expires late by at most that much, and never early.
func (a Attributes) RenewalStep() fragment.Micros {
	return max(fragment.Micros(*a.TTL)*second/10, 10*second)
}
