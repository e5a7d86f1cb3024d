package rtsp

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"time"
	"weak"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtsp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/timeshift/replay"
	"weir/splitter/internal/vod"
)

// A vodStream is a VOD asset or the past of a live stream, as an rtsp.Stream.
type vodStream struct {
	*vod.Presentation
	s        *Server
	counters *live.StreamCounters

	past *replay.RTPSource // nil for an asset
	live *liveStream       // whose session plays the past as a guest, or nil
}

var (
	_ rtsp.Stream = (*vodStream)(nil)
	_ rtsp.Player = (*vodSession)(nil)
)

// openAsset opens the VOD asset that a viewer requests, or returns nil if the path is not one. Configured sources and
// running feeds take precedence, since a library's pattern may cover their paths.
func (s *Server) openAsset(ctx context.Context, v *proxy.Viewer) (*vod.Presentation, error) {
	if s.cfg.VOD == nil || !s.cfg.VOD.HasRTSPPath(v.Path) || s.cfg.Feeds.IsSource(v.Path) ||
		s.cfg.Feeds.HasPublisher(v.Path) || slices.ContainsFunc(s.cfg.Feeds.AtPath(v.Path), (*live.Feed).IsOpen) {
		return nil, nil
	}
	release, err := s.cfg.Feeds.ReserveVOD(ctx, v, v.Path)
	if err != nil {
		return nil, err
	}
	defer release()
	return s.cfg.VOD.OpenPresentation(ctx, v.Path)
}

// vodStreamFor returns the VOD asset that a viewer requests, or nil if the path is not one. The connection keeps
// getting the same vodStream for a path, until a DESCRIBE finds that the file has changed.
func (c *connWriter) vodStreamFor(ctx context.Context, v *proxy.Viewer) (*vodStream, error) {
	if f := c.lastAsset.Value(); v.Method == "SETUP" && f != nil && f.Path() == v.Path {
		return f, nil
	}
	presentation, err := c.s.openAsset(ctx, v)
	if presentation == nil || err != nil {
		return nil, err
	}
	f := c.lastAsset.Value()
	if f == nil || f.Path() != v.Path || f.Version != presentation.Version {
		f = &vodStream{Presentation: presentation, s: c.s, counters: c.s.cfg.Feeds.Counters(v.Path)}
		c.lastAsset = weak.Make(f)
	}
	return f, nil
}

// Path implements rtsp.Stream.
func (f *vodStream) Path() string { return f.Presentation.Path }

// Media implements rtsp.Stream.
func (f *vodStream) Media() []sdp.Media { return f.Session.Media }

// Describe implements rtsp.Stream.
func (f *vodStream) Describe(*proxy.Viewer) (text []byte, header wire.Header) {
	if f.Lasts == rtsp.Endless {
		return bytes.Replace(f.Session.ForViewers(), []byte("npt=now-"), []byte("npt=0-"), 1), nil
	}
	return f.Description(), nil
}

// SSRC implements rtsp.Stream.
func (f *vodStream) SSRC(track int) uint32 {
	if f.live != nil {
		return f.live.SSRC(track)
	}
	return flow.SSRC(f.Path(), track)
}

// Datagrams implements rtsp.Stream.
func (f *vodStream) Datagrams() bool { return true }

// AddOptionsHeader implements rtsp.Stream. An asset does not change.
func (*vodStream) AddOptionsHeader(*proxy.Viewer, *wire.Header) {}

// A vodSessionSet holds the VOD sessions of a server.
type vodSessionSet struct {
	mu       sync.Mutex
	sessions map[*vodSession]struct{}
}

func (f *vodSessionSet) add(v *vodSession) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.sessions == nil {
		f.sessions = map[*vodSession]struct{}{}
	}
	f.sessions[v] = struct{}{}
}

func (f *vodSessionSet) remove(v *vodSession) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.sessions, v)
}

// onDemand returns the VOD sessions that are not watching a near-VOD channel. Those that are count as viewers of the
// channel's live feed instead.
func (f *vodSessionSet) onDemand() []*vodSession {
	f.mu.Lock()
	all := slices.Collect(maps.Keys(f.sessions))
	f.mu.Unlock()
	return slices.DeleteFunc(all, (*vodSession).isOnChannel)
}

// has reports whether the asset at path has a session.
func (f *vodSessionSet) has(path string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for v := range f.sessions {
		if v.stream.Path() == path {
			return true
		}
	}
	return false
}

// AddStatus implements live.StatusProvider. It lists each asset like a feed.
func (f *vodSessionSet) AddStatus(all *live.Status) {
	by, sessions := map[string]*live.FeedStatus{}, map[string]int{}
	for _, v := range f.onDemand() {
		st := by[v.stream.Path()]
		if st == nil {
			st = &live.FeedStatus{
				Path: v.stream.Path(), State: string(live.Up), Origin: vod.ChannelOrigin,
				Tracks: live.TrackList(v.stream.Media()),
			}
			by[st.Path], sessions[st.Path] = st, v.stream.Sessions()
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
