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

// Attributes are what a stream was created with. Only the content type can change. A log that
// was not created over HTTP has at most a content type.
type Attributes struct {
	ContentType string `json:"type,omitempty"`
	// Retyped says that the content type was set after the log could have got entries. Those
	// that were posted before were not checked against it.
	Retyped bool `json:"retyped,omitempty"`
	// TTL is after how many seconds without a read or an append the stream expires; nil: never.
	TTL *int64 `json:"ttl,omitempty"`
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

// Describe adds what stored attributes say to a log's description. Those that cannot be parsed
// add nothing; a request for the stream reports them.
func Describe(stored string, info *api.LogInfo) {
	a, _ := ParseAttributes(stored)
	info.Config.ContentType = a.ContentType
	if a.TTL != nil {
		info.TTL = time.Duration(*a.TTL) * time.Second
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
		return used + fragment.Micros(*a.TTL)*second
	}
	return 0
}

// RenewalStep is how far the last use of a stream with a TTL may be ahead of the stored one.
// So reads cost at most one write for each step. A new writer assumes the whole step, and the
// stream expires late by at most that much, and never early.
func (a Attributes) RenewalStep() fragment.Micros {
	return max(fragment.Micros(*a.TTL)*second/10, 10*second)
}
