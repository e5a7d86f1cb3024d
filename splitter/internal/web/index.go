package web

import (
	"cmp"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/stream"
	"weir/splitter/internal/page"
)

const (
	// A catalog of more than largeCatalog sources is reused for catalogTTL, because sorting 100,000 takes 0.7 s.
	largeCatalog = 1000
	catalogTTL   = 30 * time.Second

	maxTiles     = 36 // of a wall
	defaultTiles = 16 // of a wall whose URL names no streams
)

// A catalogCache holds the sorted cards of the configured sources.
type catalogCache struct {
	mu      sync.Mutex // also keeps concurrent requests from sorting the same sources
	catalog page.CardCatalog
	expires time.Time
}

// sourceCatalog returns the cards of the configured sources, without their state.
func (s *Router) sourceCatalog() page.CardCatalog {
	c := &s.sources
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.catalog) <= largeCatalog || time.Now().After(c.expires) {
		paths := s.cfg.Feeds.Sources()
		cards := make([]page.Card, len(paths))
		for i, path := range paths {
			cards[i] = s.streamCard(path)
		}
		c.catalog, c.expires = page.NewCatalog(cards), time.Now().Add(catalogTTL)
	}
	return c.catalog
}

// streamCard returns the card of a live stream. Without a configured name and group, it uses the path and its folder.
func (s *Router) streamCard(at string) page.Card {
	m := s.cfg.Feeds.Metadata(at)
	return page.Card{
		Kind: page.VideoCard, Path: at, Name: cmp.Or(m.Name, at), Logo: m.Logo,
		Group: cmp.Or(m.Group, path.Dir(at)[1:], "Streams"),
	}
}

// MayList reports whether a list of streams may show v the stream at path.
func (s *Router) MayList(v *proxy.Viewer, path string) bool {
	gate, restricts := s.cfg.Gate.(proxy.PathAuthorizer)
	return !restricts || gate.May(v, path)
}

// HasIndex reports whether viewers may be shown streams whose paths they do not know.
func (s *Router) HasIndex() bool { return s.cfg.Index }

// serveIndex serves the wall, or lists the streams and VOD that the viewer may watch. It starts no pull.
func (s *Router) serveIndex(w http.ResponseWriter, r *http.Request) bool {
	v, query := proxy.ViewerFrom(r.Context()), r.URL.Query()
	running := map[string]stream.ActiveStream{}
	for _, f := range s.cfg.Feeds.Running() {
		if f.Query == "" && !s.cfg.Feeds.IsFallbackOnly(f.Path) {
			running[f.Path] = f
		}
	}
	if query.Has("wall") {
		page.Serve(w, r, s.wall(v, query["wall"], running))
		return true
	}
	others := s.vodCards(r)
	for _, at := range s.cfg.Channels {
		if _, isRunning := running[at]; !isRunning {
			others = append(others, s.streamCard(at))
		}
	}
	for at := range running {
		if !s.cfg.Feeds.IsSource(at) {
			others = append(others, s.streamCard(at))
		}
	}
	list := page.NewList(query, s.sourceCatalog(), page.NewCatalog(others),
		func(path string) bool { return s.MayList(v, path) })
	list.Title, list.IsIndex, list.HasOrigins = "Streams", true, s.cfg.Feeds.HasOrigins()
	for i, c := range list.Cards {
		if f, isRunning := running[c.Path]; isRunning {
			list.Cards[i] = describe(c, f.Status, f.Stats())
		} else if c.IsStream() {
			list.Cards[i] = describe(c, s.cfg.Feeds.States.Status(c.Path), stream.Stats{})
		}
	}
	page.Serve(w, r, list)
	return true
}

// thumbnails names the snapshot that a browser may be able to show, by video codec.
var thumbnails = map[string]string{
	"H.264": "snapshot.mp4", "H.265": "snapshot.mp4", "AV1": "snapshot.mp4", "VP9": "snapshot.mp4",
	"MJPEG": "snapshot.jpg",
}

// describe adds the state of a live stream to its card.
func describe(c page.Card, status stream.Status, stats stream.Stats) page.Card {
	c.Status = status
	video := slices.IndexFunc(stats.Tracks, func(t stream.Track) bool { return t.Type == "video" })
	switch {
	case status.State == stream.Failed:
		c.Detail = sentence(status.Reason.Description())
	case status.State != stream.Live || len(stats.Tracks) == 0:
		if c.Name != c.Path {
			c.Detail = c.Path
		}
	case video < 0:
		c.Kind, c.Detail = page.RadioCard, cmp.Or(stats.Title, stats.Tracks[0].Codec)
	default:
		t := stats.Tracks[video]
		if c.Thumbnail, c.Detail = thumbnails[t.Codec], t.Codec; t.Width > 0 {
			c.Detail += fmt.Sprintf(" · %d × %d", t.Width, t.Height)
		}
	}
	return c
}

// sentence capitalizes an English text and ends it with a period.
func sentence(text string) string {
	if text == "" {
		return ""
	}
	return strings.ToUpper(text[:1]) + text[1:] + "."
}

// wall returns the wall of the streams at paths. Without any, it has those that are live, and so wakes no camera.
func (s *Router) wall(v *proxy.Viewer, paths []string, running map[string]stream.ActiveStream) (wall page.Wall) {
	for _, at := range paths {
		switch {
		case !proxy.IsCleanPath(at) || at == "/" || len(wall.Cards) == maxTiles:
		case s.MayList(v, at):
			wall.Cards = append(wall.Cards, s.streamCard(at))
		default: // the name is private, but a hook may still admit the tile's request
			wall.Cards = append(wall.Cards, page.Card{Path: at, Name: at})
		}
	}
	if len(wall.Cards) > 0 {
		return wall
	}
	var cards []page.Card
	for at, f := range running {
		if f.Status.State == stream.Live && s.MayList(v, at) {
			cards = append(cards, s.streamCard(at))
		}
	}
	for _, e := range page.NewCatalog(cards) {
		f := running[e.Path]
		if len(wall.Cards) < defaultTiles && describe(e.Card, f.Status, f.Stats()).Thumbnail != "" {
			wall.Cards = append(wall.Cards, e.Card)
		}
	}
	return wall
}
