package pull

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/moment"
	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/flow"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/internal/live"
)

// A connection is one session with an origin or a peer edge. It also acts as the live.Sink for that session's media,
// and records when each track last delivered a packet.
type connection struct {
	sup            *reconnectSupervisor
	link           *proxy.Link
	upstreamURL    *url.URL // the link's URL as the upstream returned it; nil after a redirect
	source         live.Source
	sdp            *sdp.Session
	missing        string // see live.PartialSource
	transport      live.Transport
	isReconnect    bool        // viewers were already watching when the connection was made
	isOtherURL     bool        // the source has backups, and the previous connection was to another of its URLs
	hasAlternative func() bool // reports whether another origin could serve the feed

	flow       *flow.Flow    // set before the source plays
	tsTrack    int           // the track that carries MPEG-TS, or -1; set with flow
	lastPacket []moment.Time // by track: when the last packet arrived
	videoGap   time.Duration // the longest that video has paused while other tracks delivered; used only by watch
	isLive     bool          // its media has been reported; used only by watch

	stop  context.CancelFunc // stops Source.Run
	ended chan struct{}      // closed when Source.Run has returned; nil while it has not started
	err   error              // the result of Source.Run
}

// isPeer reports whether the source is a peer edge. conn may be nil.
func (conn *connection) isPeer() bool { return conn != nil && conn.link.Mark != "" }

// describe opens the source and reads its SDP.
func (conn *connection) describe(ctx context.Context) error {
	p := conn.sup
	source, err := p.cfg.Open(ctx, conn.link, live.OpenOptions{
		Log: p.feed.Log, Query: p.feed.Query, Timeout: p.cfg.Timeout, IsReconnect: p.hasPlayed,
		HasAlternative: conn.hasAlternative,
	})
	if err != nil {
		if ctx.Err() != nil && !isRemoteError(err) && !errors.Is(err, ctx.Err()) {
			err = ctx.Err()
		}
		if !conn.link.RTSP() && errors.Is(err, context.DeadlineExceeded) { // connected or listening, but in vain
			err = fmt.Errorf("%w: %w", live.ErrNoMedia, err)
		}
		return toRefusal(fmt.Errorf("describe at %s: %w", conn.link.Origin, err))
	}
	conn.source = source
	if partial, ok := source.(live.PartialSource); ok {
		conn.missing = partial.Missing()
	}
	if !conn.link.RTSP() { // no health check covers such a source
		conn.link.Fail(nil)
	}
	conn.sdp = source.Description()
	conn.lastPacket = make([]moment.Time, len(conn.sdp.Media))
	p.stall.Reset()
	return nil
}

// handOver releases an origin connection on which only DESCRIBE has been sent, and returns it so that the next mode can
// use it. It closes a connection to a peer edge, or one that was redirected, and returns nil.
func (conn *connection) handOver() *proxy.DescribeResult {
	var d *proxy.DescribeResult
	if h, ok := conn.source.(live.HijackableSource); ok && !conn.isPeer() && conn.upstreamURL != nil {
		d = h.Hijack()
	}
	if d == nil {
		conn.close()
		return nil
	}
	conn.sup.current = nil
	link := *conn.link
	link.URL = conn.upstreamURL
	d.Link, d.Query = &link, conn.sup.feed.Query
	return d
}

func (conn *connection) setUp(ctx context.Context) (err error) {
	n, ok := conn.source.(live.HandshakeSource)
	if !ok {
		return nil
	}
	if conn.transport, err = n.Setup(ctx, conn.transport); errors.Is(err, live.ErrRetryOverTCP) {
		return conn.redialTCP(ctx)
	}
	if err != nil {
		return toRefusal(fmt.Errorf("set up at %s: %w", conn.link.Origin, err))
	}
	return nil
}

// play starts the source; into is nil for a trial pull. If no packet arrives with TransportAuto, it falls back to TCP.
func (conn *connection) play(ctx context.Context, into *flow.Flow) error {
	var sink live.Sink = trialSink{conn}
	if conn.flow = into; into != nil {
		sink = conn
		conn.connectSplicer()
	}
	n, negotiates := conn.source.(live.HandshakeSource)
	if negotiates {
		if err := n.Play(ctx, sink); err != nil {
			return toRefusal(fmt.Errorf("play at %s: %w", conn.link.Origin, err))
		}
	}
	conn.startRun(sink)
	if !negotiates || conn.transport != live.TransportAuto || conn.awaitFirstPacket(ctx) {
		return nil
	}
	conn.sup.isUDPBlocked = true
	if err := conn.redialTCP(ctx); err != nil {
		return err
	}
	if into != nil {
		into = conn.sup.feed.Attach(conn.sdp)
	}
	return conn.play(ctx, into)
}

// connectSplicer makes a source of MPEG-TS continue the transport stream of the feed's previous connections.
func (conn *connection) connectSplicer() {
	conn.tsTrack = slices.IndexFunc(conn.sdp.Media, func(m sdp.Media) bool {
		return m.IsPlayable() && rtp.CodecOf(m.Encoding) == rtp.MP2T
	})
	switch p := conn.sup; {
	case p.splicer != nil && conn.isOtherURL:
		p.splicer.Switch()
	case p.splicer != nil:
		p.splicer.Connect()
	case conn.tsTrack >= 0:
		p.splicer = new(tsrtp.Splicer)
	}
}

func (conn *connection) startRun(sink live.Sink) {
	if f, ok := conn.source.(live.ResumableSource); ok {
		f.Follow(conn.sup.previous)
		conn.sup.previous = f
	}
	ctx, stop := context.WithCancel(context.Background())
	conn.stop, conn.ended = stop, make(chan struct{})
	go func() {
		defer close(conn.ended)
		defer proxy.Recover(conn.sup.feed.Log, proxy.ScopeSource, func(cause error) { conn.err = cause })
		conn.err = conn.source.Run(ctx, sink)
	}()
}

// udpProbeTimeout is how long the first packet may take over UDP, which a firewall may drop silently.
const udpProbeTimeout = 3 * time.Second

func (conn *connection) awaitFirstPacket(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, udpProbeTimeout)
	defer cancel()
	for {
		select {
		case <-time.After(10 * time.Millisecond):
			if _, isActive := conn.sup.stall.ActiveFor(); isActive {
				return true
			}
		case <-conn.ended:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// redialTCP replaces the source with a new one at the same origin, and sets that up over TCP.
func (conn *connection) redialTCP(ctx context.Context) error {
	conn.closeSource()
	f, was := conn.sup.feed, conn.sdp
	link, err := f.Upstream.DialRTSP(ctx, proxy.DialRequest{Path: f.Path, Direct: true, Origin: conn.link.Origin})
	if err != nil {
		return proxy.Refused(err)
	}
	conn.link.Close()
	link.URL = conn.link.URL
	conn.link, conn.transport = link, live.TransportTCP
	if err := conn.describe(ctx); err != nil {
		return err
	}
	if !sdp.Compatible(was, conn.sdp, false) {
		return &proxy.Refusal{Reason: proxy.OriginBad, Err: errTracksChanged}
	}
	return conn.setUp(ctx)
}

// checkTracks returns errTracksChanged, with the tracks of both sides, unless viewers that received the SDP want can
// continue with this connection.
func (conn *connection) checkTracks(want *sdp.Session) error {
	if !conn.sdp.IsVOD() && sdp.Compatible(want, conn.sdp, conn.sup.cfg.Strict) {
		return nil
	}
	return fmt.Errorf("viewers must reconnect, because %w from %s to %s at %s", errTracksChanged, trackNames(want),
		trackNames(conn.sdp), conn.link.Origin)
}

// trackNames lists the encodings and clock rates of a session's tracks.
func trackNames(s *sdp.Session) string {
	var names []string
	for _, m := range s.Media {
		names = append(names, fmt.Sprintf("%.20s/%d", m.Encoding, m.ClockRate))
	}
	return strings.Join(names, " + ")
}

// close ends the session at the origin, and returns when no more packets can arrive.
func (conn *connection) close() {
	conn.sup.current = nil
	defer conn.link.Close()
	conn.closeSource()
}

func (conn *connection) closeSource() {
	if conn.ended != nil {
		conn.stop()
		<-conn.ended
	}
	source := conn.source
	if conn.source, conn.ended = nil, nil; source != nil {
		source.Close()
	}
}

// Packet implements live.Sink.
func (conn *connection) Packet(track int, pkt []byte, now time.Time) {
	conn.lastPacket[track].Store(now)
	conn.sup.stall.Observe(now)
	if track != conn.tsTrack {
		conn.flow.Packet(track, pkt, now)
		return
	}
	conn.sup.splicer.Splice(pkt, now, func(pkt []byte) { conn.flow.Packet(track, pkt, now) })
}

// Discontinuity implements tsrtp.DiscontinuitySink.
func (conn *connection) Discontinuity() { conn.sup.splicer.Discontinuity() }

// Report implements live.Sink.
func (conn *connection) Report(track int, ntp uint64, ts uint32) {
	conn.flow.SenderReport(track, ntp, ts)
}

// Lost implements live.Sink.
func (conn *connection) Lost(n int) { conn.sup.feed.CountLost(n) }

// Title implements live.Sink.
func (conn *connection) Title(title string) { conn.flow.SetTitle(title) }
