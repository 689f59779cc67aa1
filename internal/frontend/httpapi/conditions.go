package httpapi

import (
	"maps"
	"net/http"
	"slices"
	"strings"
)

// A client that makes a change depend on a condition must never get a success without it. So a
// route names the conditions that its handler honours, and all others are refused before it runs.

// Condition is a header that makes a change conditional. If Value is set, no other value is honoured.
type Condition struct{ Header, Value string }

var (
	ifExists = Condition{"If-Match", "*"}
	ifAbsent = Condition{"If-None-Match", "*"}

	// sequenceConditions are those of the protocol.
	sequenceConditions = []Condition{{Header: "Stream-Seq"}, {Header: "Producer-Id"}, {Header: "Producer-Epoch"}, {Header: "Producer-Seq"}}
	appendConditions   = append([]Condition{{Header: "If-Match"}, ifWriter}, sequenceConditions...)
	// A create changes no stream that exists, and a new one has no sequence that it could violate.
	createConditions = append([]Condition{ifAbsent}, sequenceConditions...)
)

func (c Condition) String() string { return strings.TrimSuffix(c.Header+": "+c.Value, ": ") }

// isCondition takes a header's canonical name. HTTP and its extensions begin theirs with If.
func isCondition(header string) bool {
	return header == "If" || strings.HasPrefix(header, "If-") || slices.Contains(sequenceConditions, Condition{Header: header})
}

// isOwn reports whether a header is one of wpd's, or is meant to be. Wpd-Encrypt is left out, because the
// protocol's clients send one set of headers with all their requests.
func isOwn(header string) bool { return strings.HasPrefix(header, "Wpd-") && header != "Wpd-Encrypt" }

// checkConditions refuses a change with a condition that is not honoured, and any request with such a header of
// wpd's own. The status is not 412, after which a client would read again and repeat the request for ever.
func checkConditions(r *http.Request, honoured []Condition) error {
	changes := r.Method != http.MethodGet && r.Method != http.MethodHead && r.Method != http.MethodOptions
	refused := make(map[string]string)
	for header, values := range r.Header {
		mustBeHonoured := isOwn(header) || changes && isCondition(header)
		if !mustBeHonoured || slices.Contains(honoured, Condition{Header: header}) {
			continue
		}
		if value := strings.Join(values, ", "); !slices.Contains(honoured, Condition{header, value}) {
			refused[header] = value
		}
	}
	if len(refused) == 0 {
		return nil
	}
	first := slices.Min(slices.Collect(maps.Keys(refused)))
	return badRequest("this request cannot honour %.80s: %.80q, so nothing was changed; it takes %s", first, refused[first], describeConditions(honoured))
}

func describeConditions(conditions []Condition) string {
	if len(conditions) == 0 {
		return "no condition"
	}
	var names []string
	for _, c := range conditions {
		names = append(names, c.String())
	}
	return "only " + strings.Join(names, ", ")
}

// Unconditional refuses every change that has a condition. It is for handlers outside /v1/.
func Unconditional(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := checkConditions(r, nil); err != nil {
			http.Error(w, err.Error(), StatusOf(err))
			return
		}
		next.ServeHTTP(w, r)
	})
}
