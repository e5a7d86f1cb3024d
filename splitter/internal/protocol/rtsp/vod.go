package rtsp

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
	"weir/splitter/internal/live"
	"weir/splitter/internal/vod"
)

// A film is what viewers over RTSP set up who may go where they want in it.
type film struct {
	*vod.Presentation
	s        *Server
	counters *live.PathCounters // what metrics count it as
}

var (
	_ rtsp.Stream = (*film)(nil)
	_ rtsp.Player = (*filmViewer)(nil)
)

// filmOf opens the film that a viewer asks for over RTSP; nil if the path is that of no film. Configured sources come first,
// and feeds that run: a library may have the paths of cameras, too.
func (s *Server) filmOf(ctx context.Context, v *proxy.Viewer) (*vod.Presentation, error) {
	if s.opt.VOD == nil || !s.opt.VOD.HasRTSPPath(v.Path) || s.opt.Feeds.IsSource(v.Path) ||
		slices.ContainsFunc(s.opt.Feeds.AtPath(v.Path), (*live.Feed).IsOpen) {
		return nil, nil
	}
	release, err := s.opt.Feeds.ReserveVOD(ctx, v, v.Path)
	if err != nil {
		return nil, err
	}
	defer release()
	return s.opt.VOD.OpenPresentation(ctx, v.Path)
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
		f = &film{show, c.s, c.s.opt.Feeds.Counters(v.Path)}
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

// AddStatus implements live.StatusProvider. It lists each asset like a feed.
func (f *films) AddStatus(all *live.Status) {
	by, sessions := map[string]*live.FeedStatus{}, map[string]int{}
	for _, v := range f.onNoChannel() {
		st := by[v.film.Path()]
		if st == nil {
			st = &live.FeedStatus{Path: v.film.Path(), State: string(live.Up), Origin: vod.ChannelOrigin, Tracks: live.TrackList(v.film.Media())}
			by[st.Path], sessions[st.Path] = st, v.film.Sessions()
		}
		st.Watching++
		st.Viewers = append(st.Viewers, v.status())
		st.SinceS = max(st.SinceS, live.Seconds(time.Since(v.meter.Since)))
	}
	for _, st := range by {
		st.Viewers = live.TopViewers(st.Viewers)
		st.Saved = max(0, st.Watching-sessions[st.Path])
		all.Feeds = append(all.Feeds, *st)
	}
}
