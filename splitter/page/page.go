// Package page has what an edge shows in a browser: a stream that plays, and a list of streams. Each page is
// one answer with all that it needs: it asks nobody for anything but the stream beside it (live.mp4), and pictures of those that
// it lists. It knows nothing of feeds or rights.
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

// Own are the parameters that the player takes for itself, in lower case.
var PlayerParams = []string{"embed", "latency"}

// A view is what templates are given.
type templateData struct {
	Name    string
	Streams []Stream
	CSS     template.CSS
	JS      template.JS
}

func parse(html string) *template.Template { return template.Must(template.New("page").Parse(html)) }

// policy has a browser run and load nothing but what is in the page, and the stream. Any site may show it in a frame.
var policy = "default-src 'none'; connect-src 'self'; media-src 'self' blob:; img-src 'self'; style-src " + hash(css) + "; script-src " + hash(playerJS) +
	"; base-uri 'none'; form-action 'none'"

// hash is the digest of a text as a policy names it.
func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

// Player answers with a page that plays the stream of a path.
func Player(w http.ResponseWriter, r *http.Request, path string) {
	write(w, r, player, templateData{Name: strings.TrimPrefix(path, "/")})
}

// A Stream is one of List's.
type Stream struct {
	Path  string // canonical
	State string // "up" and others as the status has them; "" for one that nobody watches
}

// Link is where the stream plays, seen from the list.
func (s Stream) Link() string { return (&url.URL{Path: "." + s.Path + "/"}).String() }

// List answers with links to streams.
func List(w http.ResponseWriter, r *http.Request, streams []Stream) {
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
	h.Set("Referrer-Policy", "no-referrer") // the URL may have a token
	h.Set("X-Content-Type-Options", "nosniff")
	if r.Method != http.MethodHead {
		w.Write(b.Bytes()) //nolint:errcheck // the viewer has gone
	}
}
