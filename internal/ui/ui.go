// Package ui embeds the web UI that every member serves at /ui/. It consists of plain HTML, CSS and
// JavaScript modules; see README.md.
package ui

import (
	"bytes"
	"compress/gzip"
	"embed"
	"encoding/hex"
	"hash/fnv"
	"mime"
	"path"
	"regexp"
	"strings"
	"sync"
)

//go:embed *.html *.css *.js *.svg
var files embed.FS

// ContentSecurityPolicy restricts the UI to its own origin and forbids creating markup from
// strings.
const ContentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// File is a static asset. Its bytes must not be modified.
type File struct {
	Type string // the media type
	// Tag changes whenever the content does.
	Tag string
	// Plain is the content, and Gzip its compressed form.
	Plain, Gzip []byte
}

// Find returns the file at a path below /ui/. A path without an extension is a client-side route
// and yields the main page.
func Find(name string) (File, bool) {
	if path.Ext(name) == "" {
		name = "index.html"
	}
	f, ok := all()[name]
	return f, ok
}

var all = sync.OnceValue(func() map[string]File {
	found := map[string]File{}
	entries, err := files.ReadDir(".")
	if err != nil {
		panic(err) // the files are embedded
	}
	for _, e := range entries {
		plain, err := files.ReadFile(e.Name())
		if err != nil {
			panic(err)
		}
		if path.Ext(e.Name()) == ".js" {
			plain = withoutComments(plain)
		}
		var b bytes.Buffer
		w, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // fails only for an invalid level
		_, _ = w.Write(plain)
		_ = w.Close()
		sum := fnv.New64a()
		_, _ = sum.Write(plain)
		found[e.Name()] = File{typeOf(e.Name()), hex.EncodeToString(sum.Sum(nil)), plain, b.Bytes()}
	}
	return found
})

// withoutComments removes the comments that begin a line, which a browser does not need. It keeps the line numbers.
// It does not parse the script, so no line within a template literal may begin like a comment.
func withoutComments(script []byte) []byte {
	comment := regexp.MustCompile(`(?m)^ *(//.*|/\*(?s:.*?)\*/)`)
	return comment.ReplaceAllFunc(script, func(text []byte) []byte {
		return bytes.Repeat([]byte("\n"), bytes.Count(text, []byte("\n")))
	})
}

// typeOf returns a file's media type. For .js, .css and .svg files, it ignores the system's table, which may be
// wrong.
func typeOf(name string) string {
	switch ext := path.Ext(name); ext {
	case ".js":
		return "text/javascript; charset=utf-8"
	case ".css":
		return "text/css; charset=utf-8"
	case ".svg":
		return "image/svg+xml"
	default:
		return strings.ReplaceAll(mime.TypeByExtension(ext), "; charset=utf-8", "") + "; charset=utf-8"
	}
}
