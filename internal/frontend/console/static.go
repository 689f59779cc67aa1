package console

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"
)

//go:embed dist
var dist embed.FS

// pagePolicy allows the console's own files and nothing else: no inline script or style, no
// framing, no form that submits.
const pagePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// contentTypes are fixed, because package mime takes them from the operating system, and with
// nosniff a wrong one stops the page.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".svg":  "image/svg+xml",
	".txt":  "text/plain; charset=utf-8",
}

type file struct {
	plain, gzipped []byte
	hash           string
}

// files has the files of dist by their path below it.
var files = sync.OnceValues(func() (map[string]file, error) {
	all := make(map[string]file)
	return all, fs.WalkDir(dist, "dist", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		plain, err := dist.ReadFile(name)
		if err != nil {
			return err
		}
		var b bytes.Buffer
		z := gzip.NewWriter(&b)
		_, err = z.Write(plain)
		err = cmp.Or(err, z.Close())
		all[strings.TrimPrefix(name, "dist/")] = file{plain, b.Bytes(), fmt.Sprintf("%.12x", sha256.Sum256(plain))}
		return err
	})
})

// serveFile needs no token: the files are the same for every cluster.
func serveFile(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	name, below := strings.CutPrefix(r.URL.Path, "/ui/")
	name = cmp.Or(name, "index.html")
	all, err := files()
	f, found := all[name]
	switch {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		h.Set("Allow", "GET, HEAD")
		http.Error(w, "the console's files take only GET and HEAD", http.StatusMethodNotAllowed)
		return
	case !below:
		h.Set("Location", "ui/") // relative, for a proxy that adds a prefix
		w.WriteHeader(http.StatusFound)
		return
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	case !found:
		http.Error(w, "there is no such file; the console is at /ui/", http.StatusNotFound)
		return
	}
	h.Set("Content-Security-Policy", pagePolicy)
	h.Set("X-Frame-Options", "DENY")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Content-Type", cmp.Or(contentTypes[path.Ext(name)], "application/octet-stream"))
	// The names do not change with an upgrade, so a browser must ask each time.
	h.Set("Cache-Control", "no-cache")
	h.Set("Vary", "Accept-Encoding")
	body, tag := f.plain, f.hash
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		body, tag = f.gzipped, tag+"-gzip"
		h.Set("Content-Encoding", "gzip")
	}
	h.Set("ETag", `"`+tag+`"`)
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
}
