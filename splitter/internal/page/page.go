// Package page renders the HTML pages for viewers: the live and VOD players, the list and the wall. Each page has its
// CSS and JavaScript inline, and loads only media from the same server, and the logos of channels. The package knows
// nothing of feeds or authorization.
package page

import (
	"embed"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"weir/proxy/monitor/webui"
	"weir/splitter/internal/media"
)

//go:embed *.html *.css *.js
var files embed.FS

func read(names ...string) (text string) {
	for _, name := range names {
		b, _ := files.ReadFile(name) // embedded
		text += string(b)
	}
	return text
}

// A lazyPage is built at its first request. All of them take 4 ms and 2.5 MB, which most processes never need.
type lazyPage[T any] func() *webui.Page[T]

// newPage returns the page with the files name.html and name.css, and the given scripts.
func newPage[T any](name string, scripts ...string) lazyPage[T] {
	return sync.OnceValue(func() *webui.Page[T] {
		return webui.NewPage[T](read(name+".html"), read(name+".css"), read("common.js")+read(scripts...))
	})
}

func newPlayerPage(scripts ...string) lazyPage[Player] {
	shared := []string{"state.js", "controls.js", "menu.js", "tracks.js", "playlist.js"}
	return newPage[Player]("player", append(shared, scripts...)...)
}

var hlsScripts = []string{"quality.js", "hls_stream.js", "hls_player.js", "native_player.js"}

var (
	livePage        = newPlayerPage(append(hlsScripts, "webrtc.js", "live_cues.js", "timeshift.js", "live.js")...)
	vodFilePage     = newPlayerPage("vod.js", "vod_file.js")
	vodPlaylistPage = newPlayerPage(append(hlsScripts, "vod.js", "vod_playlist.js")...)
	listPage        = newPage[CardList]("list", "list.js")
	wallPage        = newPage[Wall]("wall", "wall.js")
	publishPage     = newPage[Publisher]("publish", "webrtc.js", "publish.js")
)

const policyHeader = "Content-Security-Policy"

// PlayerParams are the query parameters that the player page consumes itself, in lower case.
var PlayerParams = []string{"embed", "latency", "webrtc", "cues"}

// A Player is the page of a live stream or a VOD asset.
type Player struct {
	Name    string
	Back    string // relative URL of the list that has the stream, or ""
	Problem string // why a live stream is known to fail
	File    string // relative URL of a VOD file or HLS playlist; "" for a live stream
	Type    string // MIME type, with codecs, of the playlist's fMP4 segments; "" for a file
	WebRTC  bool   // the edge has WHEP
	RTSP    string // what follows the host name in the stream's RTSP URL, or ""

	Link      string // the page's URL with the token in its path, if links have that form
	RTSPToken string // with Link: that token as a query

	Tracks Tracks        // of VOD, for the menus
	Audio  Tracks        // all that the VOD file has, even if they are left out
	Video  string        // the format of its video, such as "VP8 video", or ""
	Offset time.Duration // the time in the subtitle segments at which File starts

	Unconverted string // why the VOD file lacks derived audio, or ""

	IsLadder          bool     // the live stream has several renditions
	HasTimeshift      bool     // its past is recorded
	Start             int64    // the requested time in Unix milliseconds, or 0 for live
	WasPublished      bool     // its window has a broadcast
	AcceptsPublishers bool     // the player waits for an encoder
	Poster            string   // relative URL of the image that is shown while there is no video, or ""
	EmbedSites        []string // the only other sites that may show the page in a frame; all may if there are none
}

// A Track is audio or subtitles in the player's menus.
type Track struct {
	Kind      media.Kind `json:"type"`
	Key       string     `json:"key"` // see media.Keys
	Language  string     `json:"language,omitempty"`
	Role      media.Role `json:"role,omitempty"`
	Label     string     `json:"label,omitempty"`
	IsDefault bool       `json:"default,omitempty"`
	File      string     `json:"file,omitempty"`   // of VOD subtitles: the relative URL of their HLS playlist
	Format    string     `json:"format,omitempty"` // in Player.Audio: the codec's common name
	Codec     string     `json:"codec,omitempty"`  // in Player.Audio: as in RFC 6381; empty if the track is left out
}

// NewTrack describes a track that has the given key.
func NewTrack(t *media.Track, key string) Track {
	return Track{Kind: t.Kind, Key: key, Language: t.Language, Role: t.Role, Label: t.Label, IsDefault: t.IsDefault}
}

// Tracks is a list of tracks.
type Tracks []Track

// JSON returns the tracks for the page's script.
func (t Tracks) JSON() string {
	text, _ := json.Marshal(t) // cannot fail
	return string(text)
}

// Render returns the page's HTML, and sets its headers in h. That of VOD is the same for all viewers.
func (p Player) Render(h http.Header) []byte {
	template := vodPlaylistPage
	if p.File == "" {
		template = livePage
	} else if p.Type == "" {
		template = vodFilePage
	}
	html := template().Render(h, p)
	if len(p.EmbedSites) > 0 { // the wall needs 'self'
		h.Set(policyHeader, h.Get(policyHeader)+"; frame-ancestors 'self' "+strings.Join(p.EmbedSites, " "))
	}
	return html
}

// A Publisher is the page that publishes a camera or a screen over WHIP.
type Publisher struct{ Name string }

// Render returns the page's HTML, and sets its headers in h.
func (p Publisher) Render(h http.Header) []byte { return publishPage().Render(h, p) }

// A Wall is a page that plays several streams side by side.
type Wall struct {
	Cards   []Card
	Number  int // of the page, from 1; 0 if the URL names the streams
	HasNext bool
}

// Render returns the page's HTML, and sets its headers in h.
func (w Wall) Render(h http.Header) []byte { return wallPage().Render(h, w) }

// Serve writes a page that caches must not store.
func Serve(w http.ResponseWriter, r *http.Request, p interface{ Render(http.Header) []byte }) {
	w.Header().Set("Cache-Control", "no-store")
	if html := p.Render(w.Header()); r.Method != http.MethodHead {
		w.Write(html) //nolint:errcheck // the viewer has disconnected
	}
}

// RootOf returns the URL of the top level, relative to the page at path with a trailing slash. All links are relative,
// so that they work below a reverse proxy's prefix.
func RootOf(path string) string { return strings.Repeat("../", strings.Count(path, "/")) }

// relativeURL converts a path that begins with a slash to a URL below the current page.
func relativeURL(path string) string { return (&url.URL{Path: "." + path}).String() }
