package web

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/page"
)

const (
	// A catalog of more than largeCatalog sources is reused for catalogTTL, because sorting 100,000 takes 0.7 s.
	largeCatalog = 1000
	catalogTTL   = 30 * time.Second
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
		Kind: page.VideoCard, Path: at, Name: cmp.Or(m.Name, at), Logo: m.Logo, IsLadder: s.cfg.Feeds.IsLadder(at),
		Group: cmp.Or(m.Group, path.Dir(at)[1:], "Streams"),
	}
}

// MayList reports whether a list of streams may show v the stream at path.
func (s *Router) MayList(v *proxy.Viewer, path string) bool { return s.cfg.Gate.May(v, path) }

// isListed is MayList, but leaves out the members of a ladder that v is shown.
func (s *Router) isListed(v *proxy.Viewer, path string) bool {
	mayList := func(path string) bool { return s.MayList(v, path) }
	return mayList(path) && !slices.ContainsFunc(s.cfg.Feeds.LaddersOf(path), mayList)
}

// isPublic reports whether lists may show a path because it has a feed.
func (s *Router) isPublic(path string) bool {
	return !s.cfg.Feeds.IsFallbackOnly(path) && s.cfg.Feeds.Alias(path) == ""
}

// HasIndex reports whether viewers may be shown streams whose paths they do not know.
func (s *Router) HasIndex() bool { return s.cfg.Index }

// serveIndex serves the wall, or lists the streams and VOD that the viewer may watch. It starts no pull.
func (s *Router) serveIndex(w http.ResponseWriter, r *http.Request) bool {
	v, query := proxy.ViewerFrom(r.Context()), r.URL.Query()
	running := map[string]stream.ActiveStream{}
	for _, f := range s.cfg.Feeds.Running() {
		if f.Query == "" && !f.IsResponse && s.isPublic(f.Path) {
			running[f.Path] = f
		}
	}
	others := s.otherCards(running)
	if query.Has("wall") {
		wall := s.chosenWall(v, query["wall"])
		if len(wall.Cards) == 0 {
			wall = s.pagedWall(v, query, page.NewCatalog(others), running)
		}
		page.Serve(w, r, wall)
		return true
	}
	assets, warning := s.vodCards(r)
	list := page.NewList(query, s.sourceCatalog(), page.NewCatalog(append(others, assets...)),
		func(path string) bool { return s.isListed(v, path) })
	list.Title, list.IsIndex, list.HasOrigins, list.Warning = "Streams", true, s.cfg.Feeds.HasOrigins(), warning
	for i, c := range list.Cards {
		if f, isRunning := running[c.Path]; isRunning {
			list.Cards[i] = describe(c, f.Status, f.Stats())
		} else if c.IsStream() {
			list.Cards[i] = s.describeIdle(c)
		}
	}
	page.Serve(w, r, list)
	return true
}

// otherCards returns the cards of the live streams that are not configured sources.
func (s *Router) otherCards(running map[string]stream.ActiveStream) (cards []page.Card) {
	paths := slices.AppendSeq(slices.Concat(s.cfg.Channels, s.publishedPaths()), maps.Keys(running))
	paths = append(paths, s.cfg.Feeds.Ladders(paths)...)
	slices.Sort(paths)
	for _, at := range slices.Compact(paths) {
		if !s.cfg.Feeds.IsSource(at) || s.cfg.Feeds.IsLadder(at) {
			cards = append(cards, s.streamCard(at))
		}
	}
	return cards
}

// publishedPaths returns the paths that have a publisher at any edge.
func (s *Router) publishedPaths() []string {
	if s.cfg.Publishing == nil {
		return nil
	}
	return s.cfg.Publishing.Paths()
}

// describeIdle is describe for a stream that this edge does not pull.
func (s *Router) describeIdle(c page.Card) page.Card {
	if s.cfg.Feeds.HasPublisher(c.Path) { // at another edge
		return describe(c, stream.Status{State: stream.Live}, stream.Stats{})
	}
	c = describe(c, s.cfg.Feeds.States.Status(c.Path), stream.Stats{})
	if t, ok := s.Thumbnails.Get(c.Path); ok {
		c.Thumbnail, c.TakenAt = t.name(), t.At
	}
	c.Detail = cmp.Or(c.Detail, "Starts when it is opened")
	return c
}

// thumbnails names the snapshot that a browser may be able to show, by video codec.
var thumbnails = map[string]string{
	"H.264": LastMP4Name, "H.265": LastMP4Name, "AV1": LastMP4Name, "VP9": LastMP4Name, "MJPEG": LastJPEGName,
}

// describe adds the state of a live stream to its card.
func describe(c page.Card, status stream.Status, stats stream.Stats) page.Card {
	c.Status = status
	video := slices.IndexFunc(stats.Tracks, func(t stream.Track) bool { return t.Type == "video" })
	switch {
	case status.State == stream.Failed:
		c.Detail = problemOf(status)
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

// problemOf returns why a stream has failed as a sentence, or "". It leaves out the advice, which is for operators.
func problemOf(status stream.Status) string {
	text, _, _ := strings.Cut(status.Reason.Description(), "; check ")
	if text == "" {
		return ""
	}
	return strings.ToUpper(text[:1]) + text[1:] + "."
}
