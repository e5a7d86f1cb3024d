package splitter

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
	"weak"

	"weir/proxy"
	"weir/proxy/rtsp"
	"weir/proxy/sdp"
	"weir/proxy/wire"
	"weir/splitter/flow"
	"weir/splitter/internal/vod"
)

// titled is an Upstream that has stored films: over HTTP they are no business of feeds.
type titled interface {
	// Has reports whether a path over HTTP may be about a film.
	HasHTTPPath(path string) bool
	// Shows reports whether a path over RTSP may be that of a film.
	HasRTSPPath(path string) bool
	// Run plays recordings until ctx is done.
	Run(ctx context.Context)
	// Show opens the film of a path over RTSP; nil if there is none.
	OpenPresentation(ctx context.Context, path string) (*vod.Presentation, error)
	// Held is how many bytes of films are kept because somebody plays them.
	PlayoutBytes() int64
	// Channel is the way to a live stream of a film; nil if a path is none.
	Channel(path string) (of string, way proxy.Upstream)
}

// A filmChannel is the way to a live stream that is made of films.
type filmChannel interface {
	// Place is where in a film it is; 0 before it has begun.
	Offset(now time.Time) time.Duration
}

func (s *Splitter) isFilm(path string) bool { return s.titles != nil && s.titles.HasHTTPPath(path) }

// channelOf has a feed read its film, if it is a channel of one, and returns the path of that. No other edge is asked.
func (s *Splitter) channelOf(f *feed) (film string) {
	if s.titles == nil {
		return ""
	}
	film, way := s.titles.Channel(f.path)
	if way != nil {
		f.pull.upstream = way
	}
	return film
}

// A film is what viewers over RTSP set up who may go where they want in it.
type film struct {
	*vod.Presentation
	s      *Splitter
	stream *stream // what metrics count it as
}

var (
	_ rtsp.Stream = (*film)(nil)
	_ rtsp.Player = (*filmViewer)(nil)
)

// filmOf opens the film that a viewer asks for over RTSP; nil if the path is that of no film. Configured sources come first,
// and feeds that run: a library may have the paths of cameras, too.
func (s *Splitter) filmOf(ctx context.Context, v *proxy.Viewer) (*vod.Presentation, error) {
	if s.titles == nil || !s.titles.HasRTSPPath(v.Path) || proxy.OriginsOf(s.env.Upstream).Source(v.Path) || s.plays(v.Path) {
		return nil, nil
	}
	release, err := s.reserveVOD(ctx, v, v.Path)
	if err != nil {
		return nil, err
	}
	defer release()
	return s.titles.OpenPresentation(ctx, v.Path)
}

// plays reports whether a path has a live stream. One that is only asked for may turn out to be none.
func (s *Splitter) plays(path string) bool {
	return slices.ContainsFunc(s.list(), func(f *feed) bool { return f.path == path && !f.opens() && f.err == nil })
}

// showing is filmOf for a connection. It stays the same until a DESCRIBE finds that the film's file is another one.
func (c *conn) showing(ctx context.Context, v *proxy.Viewer) (*film, error) {
	if f := c.film.Value(); v.Method == "SETUP" && f != nil && f.Path() == v.Path {
		return f, nil
	}
	show, err := c.s.filmOf(ctx, v)
	if show == nil || err != nil {
		return nil, err
	}
	f := c.film.Value()
	if f == nil || f.Path() != v.Path || f.Version != show.Version {
		f = &film{show, c.s, c.s.met.streams.of(c.s.met.streams.label(v.Path))}
		c.film = weak.Make(f)
	}
	return f, nil
}

// Path implements rtsp.Stream.
func (f *film) Path() string { return f.Presentation.Path }

// Media implements rtsp.Stream.
func (f *film) Media() []sdp.Media { return f.Session.Media }

// Describe implements rtsp.Stream.
func (f *film) Describe(*proxy.Viewer) (text []byte, besides wire.Header) {
	return f.Description(), nil
}

// SSRC implements rtsp.Stream.
func (f *film) SSRC(track int) uint32 { return flow.SSRC(f.Path(), track) }

// Datagrams implements rtsp.Stream.
func (f *film) Datagrams() bool { return true }

// films are those that somebody watches.
type films struct {
	mu      sync.Mutex
	viewers map[*filmViewer]struct{}
}

func (f *films) add(v *filmViewer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.viewers == nil {
		f.viewers = map[*filmViewer]struct{}{}
	}
	f.viewers[v] = struct{}{}
}

func (f *films) remove(v *filmViewer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.viewers, v)
}

// onNoChannel are the viewers who watch no channel, which counts its own.
func (f *films) onNoChannel() []*filmViewer {
	f.mu.Lock()
	all := slices.Collect(maps.Keys(f.viewers))
	f.mu.Unlock()
	return slices.DeleteFunc(all, (*filmViewer).onChannel)
}

// has reports whether somebody watches the film of a path.
func (f *films) has(path string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for v := range f.viewers {
		if v.film.Path() == path {
			return true
		}
	}
	return false
}

// status has an entry for each film, as feeds have.
func (f *films) status() []FeedStatus {
	by, sessions := map[string]*FeedStatus{}, map[string]int{}
	for _, v := range f.onNoChannel() {
		st := by[v.film.Path()]
		if st == nil {
			st = &FeedStatus{Path: v.film.Path(), State: "up", Origin: vod.ChannelOrigin, Tracks: encodings(v.film.Media())}
			by[st.Path], sessions[st.Path] = st, v.film.Sessions()
		}
		st.Watching++
		st.Viewers = append(st.Viewers, v.status())
		st.SinceS = max(st.SinceS, since(v.since))
	}
	var all []FeedStatus
	for _, st := range by {
		st.Viewers = foremost(st.Viewers)
		st.Saved = max(0, st.Watching-sessions[st.Path])
		all = append(all, *st)
	}
	return all
}

// saved is how many upstream streams viewers of the same film or channel save: it is read once for all.
func saved(viewers int) int { return max(0, viewers-1) }

// position is a place in a film, for Status.
func position(at time.Duration) *float64 {
	s := float64(at.Milliseconds()) / 1000
	return &s
}
