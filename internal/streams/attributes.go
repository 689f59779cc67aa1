package streams

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// Attributes are what a stream was created with. They never change. A log that was not
// created over HTTP has none.
type Attributes struct {
	ContentType string `json:"type,omitempty"`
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
	return Attributes{ContentType: a.ContentType}.String()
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
