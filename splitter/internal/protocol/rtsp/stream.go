package rtsp

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"
	"time"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/monitor/outcome"
	"weir/proxy/protocol/rtsp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
)

// streamResolver implements rtsp.Backend: it resolves requests to live feeds and VOD assets.
type streamResolver struct{ s *Server }

var (
	_ rtsp.Backend        = streamResolver{}
	_ rtsp.Stream         = (*liveStream)(nil)
	_ rtsp.Stream         = (*vodStream)(nil)
	_ rtsp.Player         = (*liveSession)(nil)
	_ rtsp.ResponseWriter = (*connWriter)(nil)
)

// Describe implements rtsp.Backend. Recordings outside the VOD library are left to the next mode.
func (r streamResolver) Describe(ctx context.Context, c *rtsp.Conn, v *proxy.Viewer) (rtsp.Stream, error) {
	own := c.Out.(*connWriter)
	asset, vodErr := own.vodStreamFor(ctx, v)
	switch {
	case asset != nil:
		return asset, nil
	case c.Viewer().Recorded:
		return nil, rtsp.ErrOtherMode
	}
	if past, err := own.pastStreamFor(ctx, v); err != nil {
		return nil, err
	} else if past != nil {
		return past, nil
	}
	v.Taken = c.Viewer().Taken
	n, asking := r.s.cfg.Feeds.ViewerKey(v, v.Path, v.Taken.Strip(v.Query)), v
	// A SETUP URL is built from Content-Base, which omits the query because that may hold a token. Use the query of the
	// preceding DESCRIBE.
	if v.Method == "SETUP" && n.OriginQuery() == "" && own.described.Path == n.Path {
		n, asking = own.described, cmp.Or(own.describer, v)
	}
	f, err := r.s.cfg.Feeds.OpenFor(ctx, asking, n)
	switch {
	case errors.Is(err, live.ErrVOD):
		return nil, rtsp.ErrOtherMode
	case err != nil && vodErr != nil: // the path may name both, so the VOD error counts only without a live stream
		return nil, vodErr
	case err != nil:
		return nil, err
	}
	if err := n.CheckLive(v.Query, false); err != nil { // only now, since the next mode gets the query of a recording
		return nil, err
	}
	if v.Method == "DESCRIBE" {
		own.described, own.describer = f.StreamKey, nil // for a peer, it may be an input
		if f.HasCredential() {
			own.described, own.describer = n, v
		}
	}
	return r.s.streams.Of(f), nil
}

// SetUp implements rtsp.Backend.
func (r streamResolver) SetUp(ctx context.Context, of *rtsp.Session, t rtsp.Track) error {
	if f, ok := of.Stream.(*vodStream); ok {
		return f.setUp(ctx, of, t)
	}
	isHidden := t.Number >= len(of.Stream.(*liveStream).SDP.Media)
	if isHidden && (!of.Viewer().Peer || t.RTP != nil) {
		return &proxy.Refusal{Reason: proxy.NotFound}
	}
	s, ok := of.Player.(*liveSession)
	if !ok {
		var err error
		if s, err = r.join(ctx, of, t); err != nil {
			return err
		}
		of.Player = s
	}
	if s.udp != nil {
		s.udp.setUp(t.Number, t.RTP, t.RTCP)
	}
	s.setUp(t.Number, t.Channel)
	s.tracks = append(s.tracks, t)
	return nil
}

// join admits and subscribes a viewer at its first SETUP.
func (r streamResolver) join(ctx context.Context, of *rtsp.Session, t rtsp.Track) (*liveSession, error) {
	f := of.Stream.(*liveStream)
	ticket, err := r.s.cfg.Gate.Admit(ctx, of.Viewer())
	if err != nil {
		f.group.closeIfUnused()
		return nil, err
	}
	s := newLiveSession(f, of.Conn().Out.(*connWriter), of, ticket)
	if t.RTP != nil {
		s.udp = newUDPTarget(len(s.channels))
		s.udp.to.From = s.conn.DialedAddr()
	}
	if t.Group != nil {
		err = f.group.join(s)
	} else {
		err = ticket.Declare(f.BitRate())
	}
	if err != nil {
		outcome.DiscardSession(ticket)
		ticket.Close()
		return nil, err
	}
	if err := f.Subscribe(s); err != nil {
		f.group.leave(s)
		outcome.DiscardSession(ticket)
		ticket.Close()
		return nil, err
	}
	return s, nil
}

// A liveStream is the RTSP output of a live feed.
type liveStream struct {
	*live.Feed
	s     *Server
	group multicastGroup
}

// Close implements live.Output. It lets the viewers receive the rest of the stream, with the BYE packets at its end.
func (f *liveStream) Close(ctx context.Context) {
	defer f.group.end()
	sessions := sessionsOf(f.Feed)
	if ctx.Err() == nil { // otherwise the workers have stopped
		waitDrained(ctx, f.s.DrainTimeout, sessions, (*liveSession).isCaughtUp)
	}
	for _, s := range sessions {
		s.close()
	}
}

// AddFeedStatus implements live.FeedStatusProvider.
func (f *liveStream) AddFeedStatus(st *live.FeedStatus) { st.Group = f.group.status() }

// Path implements rtsp.Stream.
func (f *liveStream) Path() string { return f.StreamKey.Path }

// Media implements rtsp.Stream.
func (f *liveStream) Media() []sdp.Media { return f.Flow.Session().Media }

// Describe implements rtsp.Stream.
func (f *liveStream) Describe(v *proxy.Viewer) (text []byte, header wire.Header) {
	f.AddVerdictHeader(v, header.Add)
	if v.Peer && f.HasCredential() {
		header.Add(live.CredentialHeader, "1")
	}
	if v.Peer && f.Query != "" {
		header.Add(queryHeader, f.Query)
	}
	if v.Peer && f.HasConnect() {
		header.Add(connectHeader, "1")
	}
	if from := f.Peer(); v.Peer && from != "" {
		header.Add(relayHeader, url.PathEscape(from))
	}
	if v.Peer && f.AllowsBursts() {
		header.Add(burstsHeader, "1")
	}
	if v.Peer && v.UserAgent == peerAgent {
		return f.peerSession(v).ForViewers(), header
	}
	return f.ViewerSDP, header
}

// AddOptionsHeader is called by package rtsp for an OPTIONS request in a session.
func (f *liveStream) AddOptionsHeader(v *proxy.Viewer, h *wire.Header) {
	if v.Peer && f.Bursts().IsSteady {
		h.Add(steadyHeader, "1")
	}
}

// peerSession describes the tracks that another edge gets. It needs alternate video only from an input, since it
// fetches the HLS and DASH of other feeds from this edge. A new process takes those over, and gets what they use.
func (f *liveStream) peerSession(v *proxy.Viewer) *sdp.Session {
	needsAlternates := f.IsInput() || v.NewProcess && f.WantsExtras(media.Video)
	s := *f.Flow.Session()
	s.Media = slices.Clone(s.Media)
	for i := range s.Media {
		if m := &s.Media[i]; media.IsAlternate(m) && !needsAlternates {
			m.Missing = true
			s.Media[0].SetAttribute(media.WithheldAttribute, "1")
		}
	}
	return &s
}

// SSRC implements rtsp.Stream.
func (f *liveStream) SSRC(track int) uint32 { return f.Flow.SSRC(track) }

// Datagrams implements rtsp.Stream.
func (f *liveStream) Datagrams() bool { return !f.Flow.HasLargePackets() }

// Play implements rtsp.Player. It starts as Config.Start says, unless Range asks for the past.
func (s *liveSession) Play(
	ctx context.Context, c *rtsp.Conn, req *wire.Request, ok func(rtsp.NPTRange, []rtsp.TrackStart) []byte,
) error {
	if s.Seeks(req) || s.guest != nil && req.Header.Count("Range") == 0 {
		return s.playPast(ctx, c, req, ok)
	}
	s.haltGuest()
	s.guest = nil
	s.markPlayStart(time.Now())
	start := s.conn.s.cfg.Start
	if c.Viewer().Peer { // a peer needs the original timestamps
		start = flow.StartBurst
		if v := req.Header.Values(startHeader); len(v) == 1 && v[0] == flow.StartEdge {
			start = flow.StartEdge
		} else if s.feed.IsResponse() { // its first listener expects the station's burst
			start = flow.StartHistory
		}
	} else {
		live.PaceStart(ctx)
	}
	o := s.feed.Flow.FindStart(start, time.Now())
	o.ShowTracks(len(s.channels))
	starts := append(startsOf(o), make([]rtsp.TrackStart, len(s.channels)-len(o.Tracks))...)
	c.Out.(*connWriter).startPlay(ok(rtsp.NPTRange{}, starts), s, o)
	return nil
}

func startsOf(o *flow.StartPoint) []rtsp.TrackStart {
	at := make([]rtsp.TrackStart, len(o.Tracks))
	for i, t := range o.Tracks {
		at[i] = rtsp.TrackStart{Known: t.Known, Seq: t.Seq, Timestamp: t.Timestamp}
	}
	return at
}

// Pause implements rtsp.Player. The next PLAY starts at the live edge again, unless the past was playing.
func (s *liveSession) Pause() {
	s.haltGuest()
	s.stop(statePaused)
}
