package rtsp

import (
	"context"
	"crypto/rand"
	"net/url"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtsp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/timeshift/replay"
	"weir/splitter/internal/vod"
	"weir/splitter/internal/vod/playout"
)

// The past of a time-shifted stream is played by a vodSession, whose asset is a range of the window. With ?utc= in the
// URL that is the session's player. A liveSession has one as a guest from its first PLAY with Range: clock=.

// A clock range that starts this close to the present asks for the live stream. Clients' clocks may be ahead.
const liveBefore, liveAfter = time.Second, 5 * time.Second

// unrecordedBefore replaces liveBefore for a stream without time-shift, where a late clock would cost the viewer the
// stream. It also covers a player that has read its clock before a slow camera started.
const unrecordedBefore = 15 * time.Second

var errNotRecorded = &proxy.Refusal{Reason: proxy.BadRange, Detail: "the stream is live, and is not time-shifted"}

var errOutsideWindow = &proxy.Refusal{Reason: proxy.BadRange, Detail: "the time is outside the time-shift window"}

// pastRequest returns the range of the window that a URL asks for. ok is false for any other URL.
func (s *Server) pastRequest(v *proxy.Viewer) (req replay.Request, ok bool, err error) {
	if s.cfg.Archive.Keeps(v.Path) == 0 || s.cfg.Feeds.ViewerKey(v, v.Path, v.Query).HasConnect() {
		return req, false, nil
	}
	query, _ := url.ParseQuery(v.Query) // it returns the valid parameters
	req = replay.Request{Stream: v.Path, Language: live.Language(v.Query), Height: live.Height(v.Query)}
	req.Range, ok, err = timeshift.ParseQuery(query)
	return req, ok, err
}

// pastStreamFor returns the range that a viewer requests, or nil. A SETUP gets that of the preceding DESCRIBE, since
// its URL lacks the query. It starts no feed, and so works while the source is down.
func (c *connWriter) pastStreamFor(ctx context.Context, v *proxy.Viewer) (*vodStream, error) {
	if v.Method == "SETUP" && c.past != nil && c.past.Path() == v.Path {
		return c.past, nil
	}
	c.past = nil
	req, ok, err := c.s.pastRequest(v)
	if !ok || err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, live.KeyframeTimeout)
	defer cancel()
	source, err := replay.OpenRTP(ctx, c.s.cfg.Archive, req)
	if err != nil {
		return nil, proxy.Refused(err)
	}
	c.past = c.s.newPastStream(*source)
	return c.past, nil
}

// newPastStream returns a stream that one session at a time can play.
func (s *Server) newPastStream(source replay.RTPSource) *vodStream {
	length := source.Range.End.Sub(source.Range.Start)
	if source.Range.IsOpen() {
		length = rtsp.Endless
	}
	p := &vod.Presentation{RTPAsset: playout.NewRecording(source.Session, length, &source, true), Path: source.Stream}
	p.Log = s.cfg.Log
	return &vodStream{Presentation: p, s: s, counters: s.cfg.Feeds.Counters(p.Path), past: &source}
}

// playRange returns the position that a PLAY asks for. For the past it may be a clock range, with an end.
func (f *vodStream) playRange(ctx context.Context, req *wire.Request) (from time.Duration, until time.Time, err error) {
	start, until, isClock := rtsp.ParseClockRange(req.Header.Get("Range"))
	if f.past == nil || !isClock {
		from, err = rtsp.PlayPosition(req, f.Lasts)
		return from, time.Time{}, err
	}
	w, err := f.s.cfg.Archive.Window(ctx, f.Path())
	from = start.Sub(f.past.Range.Start)
	isInRange := from >= 0 && from < f.Lasts && (until.IsZero() || until.After(start))
	if err != nil || !isInRange || start.Before(w.Ranges()[0].Start) || start.After(time.Now()) {
		return 0, until, errOutsideWindow
	}
	return from, until, nil
}

// preparePast makes the next playback end at until, unless that is zero, and returns the position of its end. It also
// gives the response the unit of the request.
func (v *vodSession) preparePast(req *wire.Request, until time.Time) (to time.Duration) {
	f := v.stream
	if req.Header.Count("Range") > 0 {
		f.past.Until, v.control.ClockZero = until, time.Time{}
	}
	if _, _, isClock := rtsp.ParseClockRange(req.Header.Get("Range")); isClock {
		v.control.ClockZero = f.past.Range.Start
	}
	if f.past.Until.IsZero() {
		return f.Lasts
	}
	return min(f.Lasts, f.past.Until.Sub(f.past.Range.Start))
}

// Seeks implements rtsp.Player.
func (s *liveSession) Seeks(req *wire.Request) bool {
	start, end, isClock := rtsp.ParseClockRange(req.Header.Get("Range"))
	if !isClock || s.IsPeer() {
		return false
	}
	if !s.feed.IsTimeshifted() {
		hasEnded := end.After(start) && end.Before(time.Now())
		return hasEnded || time.Since(start) > unrecordedBefore
	}
	return time.Since(start) > liveBefore || time.Until(start) > liveAfter
}

// playPast serves a PLAY that Seeks, or that resumes after one.
func (s *liveSession) playPast(
	ctx context.Context, c *rtsp.Conn, req *wire.Request, ok func(rtsp.NPTRange, []rtsp.TrackStart) []byte,
) error {
	if err := s.checkPast(ctx, req); err != nil {
		return err
	}
	guest := s.guest
	if guest == nil {
		guest = s.newGuest()
	}
	if _, _, err := guest.stream.playRange(ctx, req); err != nil { // the live stream then plays on
		return err
	}
	s.stop(stateTimeshift)
	s.guest, guest.tracks = guest, s.tracks
	return guest.Play(ctx, c, req, ok)
}

// checkPast asks admission control whether the viewer may play a clock range, as if its URL had the time.
func (s *liveSession) checkPast(ctx context.Context, req *wire.Request) error {
	start, _, isClock := rtsp.ParseClockRange(req.Header.Get("Range"))
	v, err := s.control.Viewer().ForRequest(req)
	if !isClock || err != nil {
		return err
	}
	if !s.feed.IsTimeshifted() {
		return errNotRecorded
	}
	if s.isMulticast() {
		return &proxy.Refusal{Reason: proxy.BadRange, Detail: "multicast is always live"}
	}
	_, query, _ := strings.Cut(s.control.Viewer().Target, "?") // with the token
	v.Query = strings.TrimSuffix("utc="+strconv.FormatInt(start.Unix(), 10)+"&"+strings.TrimSuffix(query, "/"), "&")
	return s.conn.s.cfg.Gate.Check(ctx, v)
}

// newGuest returns a session for the whole window, with the tracks of the live stream.
func (s *liveSession) newGuest() *vodSession {
	server, path := s.conn.s, s.feed.Path()
	const margin = time.Hour // for the keyframe before the window
	whole := timeshift.Range{Start: time.Now().Add(-server.cfg.Archive.Keeps(path) - margin).Truncate(time.Second)}
	f := server.newPastStream(replay.RTPSource{
		Request: replay.Request{Stream: path, Range: whole}, Archive: server.cfg.Archive, Session: s.feed.SDP,
	})
	f.live = s.feed
	return &vodSession{
		stream: f, control: s.control, conn: s.conn, meter: s.meter, udp: s.udp != nil, cname: rand.Text(),
		isGuest: true,
	}
}

// haltGuest stops the playback of the past, if there is one.
func (s *liveSession) haltGuest() {
	if s.guest != nil {
		s.guest.Pause()
	}
}
