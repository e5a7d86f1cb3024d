package splitter

import (
	"context"
	"errors"
	"time"

	"weir/proxy"
	"weir/proxy/rtsp"
	"weir/proxy/sdp"
	"weir/proxy/wire"
	"weir/splitter/flow"
)

// signalling is what viewers ask, by way of package rtsp.
type signalling struct{ s *Splitter }

var (
	_ rtsp.Backend         = signalling{}
	_ rtsp.MulticastSource = (*feed)(nil)
	_ rtsp.MulticastStream = (*feed)(nil)
	_ rtsp.MulticastSource = (*film)(nil)
	_ rtsp.Player          = (*session)(nil)
	_ rtsp.ResponseWriter  = (*conn)(nil)
)

// newServer makes the server that reads what viewers ask.
func newServer(s *Splitter) *rtsp.Server {
	r := rtsp.New()
	r.User, r.Gate, r.Log = signalling{s}, s.env.Gate, s.log
	r.Refused = func(why proxy.Reason) { s.met.refused.WithLabelValues(string(why)).Inc() }
	r.Garbled = func() { s.met.garbled.Inc() }
	if s.udp != nil {
		r.UDP = s.udp.Pair
	}
	return r
}

// Describe implements rtsp.User. What is stored is the next rung's.
func (h signalling) Describe(ctx context.Context, c *rtsp.Conn, v *proxy.Viewer) (rtsp.Stream, error) {
	own := c.Out.(*conn)
	film, noFilm := own.showing(ctx, v)
	switch {
	case film != nil:
		return film, nil
	case c.Viewer().Recorded:
		return nil, rtsp.ErrOtherMode
	}
	n := h.s.nameOf(v, c.Viewer().Taken)
	if v.Method == "SETUP" && n.query == "" && own.described.path == n.path { // Content-Base says no query again: it may hold a token
		n = own.described
	}
	f, err := h.s.lookup(ctx, v, n)
	switch {
	case errors.Is(err, errStored):
		return nil, rtsp.ErrOtherMode
	case err != nil && noFilm != nil: // a path may be that of a film and of a stream: only if there is neither, that counts
		return nil, noFilm
	case err != nil:
		return nil, err
	case v.Method == "DESCRIBE":
		own.described = n
	}
	return f, nil
}

// SetUp implements rtsp.User.
func (h signalling) SetUp(ctx context.Context, of *rtsp.Session, t rtsp.Track) error {
	if f, ok := of.Stream.(*film); ok {
		return f.setUp(ctx, of, t)
	}
	s, ok := of.Player.(*session)
	if !ok {
		var err error
		if s, err = h.join(ctx, of, t); err != nil {
			return err
		}
		of.Player = s
	}
	if s.udp != nil {
		s.udp.setUp(t.Number, t.RTP, t.RTCP)
	}
	s.setUp(t.Number, t.Channel)
	return nil
}

// join makes a viewer of a feed, with the first track.
func (h signalling) join(ctx context.Context, of *rtsp.Session, t rtsp.Track) (*session, error) {
	f := of.Stream.(*feed)
	ticket, err := h.s.env.Gate.Admit(ctx, of.Viewer())
	if err != nil {
		f.cast.refused()
		return nil, err
	}
	s := newSession(f, of.Conn().Out.(*conn), of, ticket)
	if t.RTP != nil {
		s.udp = newUDPTarget(len(s.channels))
		s.udp.from = s.conn.DialedAddr()
	}
	if t.Group != nil {
		err = f.cast.join(s)
	} else {
		err = ticket.Declare(proxy.BitRate(f.sdp.BitRate()))
	}
	if err != nil {
		ticket.Close()
		return nil, err
	}
	if !f.join(s) {
		f.cast.leave(s)
		ticket.Close()
		return nil, &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second}
	}
	return s, nil
}

// Path implements rtsp.Stream.
func (f *feed) Path() string { return f.path }

// Media implements rtsp.Stream.
func (f *feed) Media() []sdp.Media { return f.sdp.Media }

// Describe implements rtsp.Stream.
func (f *feed) Describe(v *proxy.Viewer) (text []byte, besides wire.Header) {
	if v.Peer && f.query != "" {
		besides.Add(queryField, f.query)
	}
	return f.body, besides
}

// SSRC implements rtsp.Stream.
func (f *feed) SSRC(track int) uint32 { return f.flow.SSRC(track) }

// Datagrams implements rtsp.Stream.
func (f *feed) Datagrams() bool { return !f.flow.HasLargePackets() }

// Play implements rtsp.Player. Live is where everybody is: it begins with the last key frame.
func (s *session) Play(_ context.Context, c *rtsp.Conn, req *wire.Request, ok func(rtsp.NPTRange, []rtsp.TrackStart) []byte) error {
	s.listens(time.Now())
	start := s.conn.s.opt.Start
	if c.Viewer().Peer { // who passes it on needs the times as they are
		start = flow.StartBurst
		if v := req.Header.Values(startField); len(v) == 1 && v[0] == flow.StartEdge {
			start = flow.StartEdge
		}
	}
	o := s.feed.flow.FindStart(start, time.Now())
	c.Out.(*conn).begin(ok(rtsp.NPTRange{}, startsOf(o)), s, o)
	return nil
}

func startsOf(o *flow.StartPoint) []rtsp.TrackStart {
	at := make([]rtsp.TrackStart, len(o.Tracks))
	for i, t := range o.Tracks {
		at[i] = rtsp.TrackStart{Known: t.Known, Seq: t.Seq, Timestamp: t.Timestamp}
	}
	return at
}

// Pause implements rtsp.Player. The next PLAY begins anew, as -splitter.start says.
func (s *session) Pause() { s.rest("paused") }
