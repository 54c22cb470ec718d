package web

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"
)

//go:generate go run ./internal/bundle clients

//go:embed page clients/mosaik.py clients/mosaik.mjs
var embedded embed.FS

// file is an embedded static file.
type file struct {
	data              []byte
	contentType, etag string
}

// contentTypes maps file extensions to content types. The table of package mime depends on the host, and browsers do
// not run a script that has the wrong type.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".mjs": "text/javascript; charset=utf-8",
	".svg": "image/svg+xml", ".png": "image/png", ".ico": "image/x-icon", ".json": "application/json",
	".webmanifest": "application/manifest+json", ".woff2": "font/woff2", ".py": "text/x-python; charset=utf-8",
}

// files returns the static files by their path relative to the prefix. The index page has the empty path. They are read on
// demand, because most runs of the command serve none.
var files = sync.OnceValue(readFiles)

func readFiles() map[string]*file {
	all := make(map[string]*file)
	err := fs.WalkDir(embedded, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := embedded.ReadFile(name)
		sum := sha256.Sum256(data)
		name = strings.TrimPrefix(name, "clients/")
		if name == "page/index.html" {
			name = ""
		}
		all[name] = &file{data, contentTypes[path.Ext(name)], `"` + hex.EncodeToString(sum[:8]) + `"`}
		return err
	})
	if err != nil {
		panic(err) // Reading embedded files cannot fail.
	}
	all[""].contentType = contentTypes[".html"]
	return all
}

func (f *file) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	if f.contentType != "" {
		h.Set("Content-Type", f.contentType)
	}
	h.Set("ETag", f.etag)
	h.Set("Cache-Control", "no-cache") // Always revalidate, because the binary may have been upgraded.
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(f.data))
}
