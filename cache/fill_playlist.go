package cache

import (
	"bytes"
	"compress/gzip"
	"io"
	"mime"
	"net/http"
	"strings"
	"time"

	"weir/cache/media"
	"weir/cache/rules"
	"weir/proxy/playlist"
)

// textFor is how long it is remembered that something is a playlist, and came in a coding that
// the edge cannot read.
const decodableOnlyTTL = time.Hour

// illegible reports whether an answer is such a playlist, and the origin may have another coding.
func (t *fillResponse) isUndecodablePlaylist() bool {
	h := t.res.Header
	if t.decodableOnly || t.res.StatusCode != http.StatusOK || len(t.request.header["Accept-Encoding"]) == 0 || rules.CanDecode(h.Get("Content-Encoding")) {
		return false
	}
	cl := media.Classify(t.request.path, h)
	return cl.IsManifest() && t.c.hasMediaRules(cl)
}

// parse reads the body of a playlist, whole, and what it says. A name, a type or a
// first line makes a playlist.
func (t *fillResponse) readPlaylist(m *meta) error {
	if m.Status != http.StatusOK || t.c.options().Media != mediaAware || t.res.ContentLength > playlist.MaxSize {
		return nil
	}
	cl := m.Class
	if cl == media.Other && shouldSniff(t.request.path, m.Header) {
		cl = t.sniff()
	}
	if !cl.IsManifest() {
		return nil
	}
	data, err := t.c.readAll(io.LimitReader(t.body, playlist.MaxSize+1))
	if err != nil {
		return err
	}
	if len(data) > playlist.MaxSize {
		t.body = io.MultiReader(bytes.NewReader(data), t.body)
		return nil
	}
	t.data, t.body = data, bytes.NewReader(data)
	t.parsePlaylist(m, cl)
	return nil
}

// read reads a playlist that is there. One that came compressed is stored as text, so that it
// is for everybody.
func (t *fillResponse) parsePlaylist(m *meta, cl media.Class) {
	text, ok := rules.Decode(t.data, m.Header.Get("Content-Encoding"))
	if !ok {
		return
	}
	if t.playlist = media.Parse(t.request.name, cl, stripOwnHost(text, t.request.viewerHost)); t.playlist == nil {
		return
	}
	t.playlist.SetLastModified(m.Header, t.responseTime)
	m.Class = t.playlist.Class
	if m.Header["Content-Encoding"] != nil && !rules.HasNoTransform(m.Header) {
		t.data = text
		delete(m.Header, "Content-Encoding")
		rules.WeakenETag(m.Header)
	}
	t.setVariant(m)
}

// sited returns a playlist in which URIs of the site that it was asked of have no host: there
// players ask this edge.
func stripOwnHost(text []byte, site string) []byte {
	if site == "" || !bytes.Contains(text, []byte("://"+site+"/")) {
		return text
	}
	for _, scheme := range []string{"http://", "https://"} {
		text = bytes.ReplaceAll(text, []byte(scheme+site+"/"), []byte("/"))
	}
	return text
}

// mayList reports whether an answer is to be looked into: neither name nor type say
// what it is, or only that it is text.
func shouldSniff(name string, h http.Header) bool {
	full, _, _ := mime.ParseMediaType(h.Get("Content-Type"))
	text := strings.HasPrefix(full, "text/") && full != "text/event-stream"
	return playlist.MayBeManifest(name) &&
		(full == "" || text || strings.HasSuffix(full, "/octet-stream") || strings.HasSuffix(full, "xml"))
}

// sniff tells by its beginning whether a body is a playlist. Errors are left to whoever
// reads on.
func (t *fillResponse) sniff() media.Class {
	head := make([]byte, 1024)
	n, kind := 0, playlist.Unknown
	for sure := false; !sure && n < len(head); {
		k, err := t.body.Read(head[n:])
		n += k
		if kind, sure = playlist.Sniff(decodedPrefix(head[:n])); err != nil {
			t.body = io.MultiReader(bytes.NewReader(head[:n]), errorReader{err})
			return media.OfKind(kind)
		}
	}
	t.body = io.MultiReader(bytes.NewReader(head[:n]), t.body)
	return media.OfKind(kind)
}

// A failing reader fails.
type errorReader struct{ err error }

func (f errorReader) Read([]byte) (int, error) { return 0, f.err }

// beginning is the text that a body begins with, compressed or not.
func decodedPrefix(head []byte) []byte {
	z, err := gzip.NewReader(bytes.NewReader(head))
	if err != nil {
		return head
	}
	text := make([]byte, 1024)
	n, _ := io.ReadFull(z, text) // it breaks off, of course
	return text[:n]
}
