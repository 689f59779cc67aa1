package fakes3

import (
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// ExpressSecret is the secret of every access key.
	ExpressSecret = "secret"
	// ExpressSessionLife is how long a session is valid.
	ExpressSessionLife = 5 * time.Minute

	tokenHeader = "X-Amz-S3session-Token"
)

// session holds the credentials that CreateSession returns.
type session struct {
	AccessKeyID     string `xml:"AccessKeyId"`
	SecretAccessKey string
	SessionToken    string
	Expiration      time.Time

	encryption string
}

// IsCreateSession reports whether a request asks for a session.
func IsCreateSession(r *http.Request) bool {
	return r.Method == http.MethodGet && r.URL.Query().Has("session")
}

// Sessions returns how many sessions were created.
func (s *Express) Sessions() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.created
}

// EndSessions makes all sessions invalid before their time.
func (s *Express) EndSessions() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.sessions)
}

// SetAccessKey makes id the only access key that may create sessions. Existing sessions stay valid.
func (s *Express) SetAccessKey(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.accessKey = id
}

func (s *Express) createSession(w http.ResponseWriter, r *http.Request) *failure {
	if r.Header.Get(tokenHeader) != "" {
		return newFailure(http.StatusForbidden, "AccessDenied", "a session cannot create another")
	}
	if f := s.verifyAccessKey(r); f != nil {
		return f
	}
	created := session{
		AccessKeyID: rand.Text(), SecretAccessKey: rand.Text(), SessionToken: rand.Text(),
		Expiration: time.Now().Add(ExpressSessionLife).UTC().Truncate(time.Second), encryption: encryptionOf(r),
	}
	s.mu.Lock()
	s.sessions[created.SessionToken] = created
	s.created++
	s.mu.Unlock()
	writeXML(w, http.StatusOK, struct {
		XMLName     xml.Name `xml:"CreateSessionResult"`
		Credentials session
	}{Credentials: created})
	return nil
}

func encryptionOf(r *http.Request) string {
	return r.Header.Get("X-Amz-Server-Side-Encryption") + r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id")
}

// authorize accepts a request of a valid session, or one that is signed with the access key itself.
func (s *Express) authorize(r *http.Request) *failure {
	token := r.Header.Get(tokenHeader)
	if token == "" {
		return s.verifyAccessKey(r)
	}
	s.mu.Lock()
	used, known := s.sessions[token]
	s.mu.Unlock()
	switch {
	case !known || !time.Now().Before(used.Expiration):
		return newFailure(http.StatusForbidden, "AccessDenied", "the session has ended")
	case r.Header.Get("X-Amz-Security-Token") != "":
		return newFailure(http.StatusBadRequest, "InvalidRequest", "a request of a session has no security token")
	case encryptionOf(r) != "" && encryptionOf(r) != used.encryption:
		return newFailure(http.StatusBadRequest, "InvalidRequest", "the encryption differs from that of the session")
	}
	return verify(r, used.AccessKeyID, used.SecretAccessKey)
}

func (s *Express) verifyAccessKey(r *http.Request) *failure {
	s.mu.Lock()
	id := s.accessKey
	s.mu.Unlock()
	return verify(r, id, ExpressSecret)
}

var authorization = regexp.MustCompile(`^AWS4-HMAC-SHA256 Credential=([^/]+)/(\S+), ?SignedHeaders=(\S+), ?Signature=(\w+)$`)

// verify checks a request's signature of version 4.
func verify(r *http.Request, id, secret string) *failure {
	fields := authorization.FindStringSubmatch(r.Header.Get("Authorization"))
	if fields == nil || fields[1] != id {
		return newFailure(http.StatusForbidden, "AccessDenied", "the access key is missing or unknown")
	}
	date := r.Header.Get("X-Amz-Date")
	day, _, _ := strings.Cut(date, "T")
	scope := []string{day, region, "s3express", "aws4_request"}
	if want := strings.Join(scope, "/"); fields[2] != want {
		return newFailure(http.StatusBadRequest, "AuthorizationHeaderMalformed", fmt.Sprintf("signed for %s, want %s", fields[2], want))
	}
	signed := strings.Split(fields[3], ";")
	for name := range r.Header {
		if name = strings.ToLower(name); strings.HasPrefix(name, "x-amz-") && !slices.Contains(signed, name) {
			return newFailure(http.StatusForbidden, "AccessDenied", name+" is not signed")
		}
	}
	key := []byte("AWS4" + secret)
	for _, part := range scope {
		key = mac(key, part)
	}
	text := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", date, fields[2], sha256.Sum256([]byte(canonical(r, signed))))
	if fields[4] != hex.EncodeToString(mac(key, text)) {
		return newFailure(http.StatusForbidden, "SignatureDoesNotMatch", "the signature is wrong")
	}
	return nil
}

// canonical returns the form of a request that its signature covers.
func canonical(r *http.Request, signed []string) string {
	lines := []string{r.Method, r.URL.EscapedPath(), strings.ReplaceAll(r.URL.Query().Encode(), "+", "%20")}
	for _, name := range signed {
		value := strings.Join(r.Header.Values(name), ",")
		switch name {
		case "host":
			value = cmp.Or(r.Host, r.URL.Host)
		case "content-length":
			value = strconv.FormatInt(r.ContentLength, 10)
		}
		lines = append(lines, name+":"+value)
	}
	return strings.Join(append(lines, "", strings.Join(signed, ";"), r.Header.Get(hashHeader)), "\n")
}

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}
