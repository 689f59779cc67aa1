package fakeexpress

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/xml"
	"fmt"
	"hash/crc32"
	"io"
	mathrand "math/rand/v2"
	"net/http"
	"strings"
	"time"
)

const hashHeader = "X-Amz-Content-Sha256"

// checksums holds the polynomial of each checksum, by its header.
var checksums = map[string]uint32{"X-Amz-Checksum-Crc32": crc32.IEEE, "X-Amz-Checksum-Crc32c": crc32.Castagnoli}

type object struct {
	body []byte
	etag string // random, not an MD5
	at   time.Time
}

func (s *Server) put(w http.ResponseWriter, r *http.Request, key string) *failure {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return fail(http.StatusRequestTimeout, "RequestTimeout", err.Error())
	}
	if f := checkBody(w, r, body); f != nil {
		return f
	}
	conditional := r.Header.Get("If-None-Match") == "*"
	if conditional {
		if !s.beginWrite(key) {
			return fail(http.StatusConflict, "ConditionalRequestConflict", "another write of the key is in flight")
		}
		defer s.endWrite(key)
	}
	time.Sleep(s.opts.PutLatency)
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, exists := s.objects[key]; exists && conditional {
		return fail(http.StatusPreconditionFailed, "PreconditionFailed", "the key exists")
	}
	o := object{body: body, etag: `"` + rand.Text() + `"`, at: time.Now()}
	s.objects[key] = o
	w.Header().Set("ETag", o.etag)
	w.Header().Set("Content-Length", "0")
	return nil
}

// checkBody verifies the hash and the checksums of a PUT, and confirms the checksums in the response.
func checkBody(w http.ResponseWriter, r *http.Request, body []byte) *failure {
	if r.Header.Get("Content-Md5") != "" {
		return unsupported("Content-MD5")
	}
	if hash := r.Header.Get(hashHeader); hash != "UNSIGNED-PAYLOAD" && hash != fmt.Sprintf("%x", sha256.Sum256(body)) {
		return fail(http.StatusBadRequest, "XAmzContentSHA256Mismatch", "the body has another hash")
	}
	for header, polynomial := range checksums {
		sent := r.Header.Get(header)
		if sent == "" {
			continue
		}
		sum := binary.BigEndian.AppendUint32(nil, crc32.Checksum(body, crc32.MakeTable(polynomial)))
		if sent != base64.StdEncoding.EncodeToString(sum) {
			return fail(http.StatusBadRequest, "BadDigest", "the body has another checksum")
		}
		w.Header().Set(header, sent)
	}
	return nil
}

// beginWrite returns false if another conditional PUT of the key is in flight.
func (s *Server) beginWrite(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	free := !s.writing[key]
	s.writing[key] = true
	return free
}

func (s *Server) endWrite(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.writing, key)
}

func (s *Server) get(w http.ResponseWriter, r *http.Request, key string) *failure {
	s.mu.Lock()
	o, exists := s.objects[key]
	s.mu.Unlock()
	if !exists {
		return fail(http.StatusNotFound, "NoSuchKey", "there is no such object")
	}
	var from int
	if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from); err == nil && from >= len(o.body) {
		return fail(http.StatusRequestedRangeNotSatisfiable, "InvalidRange", "the range begins past the end")
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("ETag", o.etag)
	http.ServeContent(w, r, "", o.at, bytes.NewReader(o.body))
	return nil
}

func (s *Server) delete(w http.ResponseWriter, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.objects, key)
	w.WriteHeader(http.StatusNoContent)
}

// page is the answer of ListObjectsV2.
type page struct {
	XMLName               xml.Name `xml:"ListBucketResult"`
	Name                  string
	IsTruncated           bool
	NextContinuationToken string `xml:",omitempty"`
	Contents              []listed
}

type listed struct {
	Key  string
	Size int
}

// list fixes the keys and their order at the first page. It leaves out those that are deleted later, so a page may be empty.
func (s *Server) list(w http.ResponseWriter, r *http.Request) *failure {
	q := r.URL.Query()
	prefix := q.Get("prefix")
	switch {
	case q.Has("start-after"):
		return unsupported("StartAfter")
	case prefix != "" && !strings.HasSuffix(prefix, "/"):
		return fail(http.StatusBadRequest, "InvalidRequest", "a prefix must end in the delimiter")
	}
	p, f := s.nextPage(prefix, q.Get("continuation-token"))
	if f == nil {
		writeXML(w, http.StatusOK, p)
	}
	return f
}

func (s *Server) nextPage(prefix, token string) (page, *failure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	keys, known := s.listings[token]
	if token == "" {
		keys = s.shuffledLocked(prefix)
	} else if !known {
		return page{}, fail(http.StatusBadRequest, "InvalidArgument", "unknown continuation token")
	}
	n := min(len(keys), s.opts.PageKeys)
	p := page{Name: Bucket, IsTruncated: n < len(keys)}
	for _, key := range keys[:n] {
		if o, exists := s.objects[key]; exists {
			p.Contents = append(p.Contents, listed{key, len(o.body)})
		}
	}
	if p.IsTruncated {
		p.NextContinuationToken = rand.Text() + "+/="
		s.listings[p.NextContinuationToken] = keys[n:]
	}
	return p, nil
}

func (s *Server) shuffledLocked(prefix string) (keys []string) {
	for key := range s.objects {
		if strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	mathrand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	return keys
}
