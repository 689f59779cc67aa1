package renewal

import (
	"fmt"
	"net/http"
)

// Transport sends each request with a current bearer token. The credentials of its Source are transports that each
// add one token.
type Transport struct {
	Source *Source[http.RoundTripper]
	// Refused reports whether a response says that the token is not valid.
	Refused func(*http.Response) bool
}

// RoundTrip implements http.RoundTripper. If the token is refused, it waits for a new one, and sends a request without
// a body again. The caller must repeat one with a body, which net/http may still be reading.
func (t *Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	hasBody := req.Body != nil && req.Body != http.NoBody
	first, err := t.Source.Get(req.Context())
	if err != nil {
		if hasBody {
			_ = req.Body.Close() // it was not read
		}
		return nil, err
	}
	res, err := first.RoundTrip(req)
	if err != nil || !t.Refused(res) {
		return res, err
	}
	second, err := t.Source.Replace(req.Context(), first)
	if err == nil && (second == first || hasBody) {
		return res, nil
	}
	_ = res.Body.Close() // the status says enough
	if err != nil {
		return nil, fmt.Errorf("the token is refused with %s; %w", res.Status, err)
	}
	return second.RoundTrip(req)
}
