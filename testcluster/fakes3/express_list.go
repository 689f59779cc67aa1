package fakes3

import (
	"crypto/rand"
	"encoding/xml"
	"fmt"
	mathrand "math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
)

// page is an answer of ListObjectsV2. It keeps the name that the store gave it.
type page struct {
	XMLName               xml.Name
	IsTruncated           bool
	NextContinuationToken string `xml:",omitempty"`
	Contents              []expressListed
}

type expressListed struct {
	Key  string
	Size int
}

// Keys returns the keys of all objects, sorted.
func (s *Express) Keys() (keys []string) {
	for _, object := range s.sorted("").Contents {
		keys = append(keys, object.Key)
	}
	return keys
}

// sorted returns the store's whole listing of a prefix, as one page.
func (s *Express) sorted(prefix string) page {
	var all page
	query := url.Values{"list-type": {"2"}, "prefix": {prefix}}
	for {
		answer := httptest.NewRecorder()
		s.store.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/"+ExpressBucket+"?"+query.Encode(), nil))
		var next page
		if err := xml.NewDecoder(answer.Body).Decode(&next); err != nil {
			panic(fmt.Sprintf("fakes3: decode the store's listing: %v", err))
		}
		all.XMLName = next.XMLName
		all.Contents = append(all.Contents, next.Contents...)
		if !next.IsTruncated {
			return all
		}
		query.Set("continuation-token", next.NextContinuationToken)
	}
}

// list fixes the keys and their order at the first page. It leaves out those that are deleted later, so a page may be empty.
func (s *Express) list(w http.ResponseWriter, r *http.Request) *failure {
	q := r.URL.Query()
	prefix := q.Get("prefix")
	switch {
	case q.Has("start-after"):
		return unsupported("StartAfter")
	case prefix != "" && !strings.HasSuffix(prefix, "/"):
		return newFailure(http.StatusBadRequest, "InvalidRequest", "a prefix must end in the delimiter")
	}
	p, f := s.nextPage(prefix, q.Get("continuation-token"))
	if f == nil {
		writeXML(w, http.StatusOK, p)
	}
	return f
}

func (s *Express) nextPage(prefix, token string) (page, *failure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	left, known := s.listings[token]
	if token == "" {
		left = s.shuffled(prefix)
	} else if !known {
		return page{}, newFailure(http.StatusBadRequest, "InvalidArgument", "unknown continuation token")
	}
	n := min(len(left.Contents), s.opts.PageKeys)
	p := page{XMLName: left.XMLName, IsTruncated: n < len(left.Contents)}
	for _, object := range left.Contents[:n] {
		if body, exists := s.store.Object(ExpressBucket, object.Key); exists {
			p.Contents = append(p.Contents, expressListed{object.Key, len(body)})
		}
	}
	if p.IsTruncated {
		p.NextContinuationToken = rand.Text() + "+/="
		left.Contents = left.Contents[n:]
		s.listings[p.NextContinuationToken] = left
	}
	return p, nil
}

func (s *Express) shuffled(prefix string) page {
	all := s.sorted(prefix)
	objects := all.Contents
	mathrand.Shuffle(len(objects), func(i, j int) { objects[i], objects[j] = objects[j], objects[i] })
	return all
}
