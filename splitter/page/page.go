// Package page renders the HTML pages for browsers: the live player, the VOD players and the stream list. Each page has
// its CSS and JavaScript inline, and loads only media from the same server. The package knows nothing of feeds or
// authorization.
package page

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"html/template"
	"net/http"
	"net/url"
	"strings"
)

var (
	//go:embed player.html
	playerHTML string
	//go:embed player.js
	playerJS string
	//go:embed list.html
	listHTML string
	//go:embed page.css
	css string

	player = parse(playerHTML)
	list   = parse(listHTML)
)

// PlayerParams are the query parameters that the player page consumes itself, in lower case.
var PlayerParams = []string{"embed", "latency"}

// templateData is the input of the player and list templates.
type templateData struct {
	Name    string
	Streams []StreamListEntry
	HasMore bool // origins may have streams that are not listed
	Folder  *Folder
	CSS     template.CSS
	JS      template.JS
}

func parse(html string) *template.Template { return template.Must(template.New("page").Parse(html)) }

// policy is the Content-Security-Policy of the player and list pages. It allows only the inline code and same-origin
// media, and lets any site embed the page.
var policy = "default-src 'none'; connect-src 'self'; media-src 'self' blob:; img-src 'self' blob:; style-src " +
	hash(css) + "; script-src " + hash(playerJS) +
	"; base-uri 'none'; form-action 'none'"

// hash returns the Content-Security-Policy hash source for an inline script or style.
func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

// Player serves the player page for the live stream at path.
func Player(w http.ResponseWriter, r *http.Request, path string) {
	write(w, r, player, templateData{Name: strings.TrimPrefix(path, "/")})
}

// A StreamListEntry is an entry of the stream list.
type StreamListEntry struct {
	Path  string // canonical path
	State string // such as "live" (or "up") and "failed: not found"; "" if idle
	Name  string // display name, which is shown instead of the path; may be empty
}

// Link returns the URL of the stream's player page, relative to the list.
func (s StreamListEntry) Link() string { return (&url.URL{Path: "." + s.Path + "/"}).String() }

// List serves a page with links to streams, and says how to play the other streams of the origins.
func List(w http.ResponseWriter, r *http.Request, streams []StreamListEntry) {
	write(w, r, list, templateData{Streams: streams, HasMore: true})
}

// CompleteList is like List, for an edge without origins.
func CompleteList(w http.ResponseWriter, r *http.Request, streams []StreamListEntry) {
	write(w, r, list, templateData{Streams: streams})
}

func write(w http.ResponseWriter, r *http.Request, t *template.Template, v templateData) {
	v.CSS, v.JS = template.CSS(css), template.JS(playerJS)
	var b bytes.Buffer
	if err := t.Execute(&b, v); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Security-Policy", policy)
	h.Set("Referrer-Policy", "no-referrer") // the URL may contain a token
	h.Set("X-Content-Type-Options", "nosniff")
	if r.Method != http.MethodHead {
		w.Write(b.Bytes()) //nolint:errcheck // the viewer has disconnected
	}
}
