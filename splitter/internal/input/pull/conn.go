package pull

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/monitor/outcome"
	"weir/proxy/sys/moment"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
)

// An upstreamSession is one session with an origin or a peer edge. It also acts as the live.Sink for that session's
// media, and records when each track last delivered a packet.
type upstreamSession struct {
	sup            *reconnectSupervisor
	link           *proxy.Link
	upstreamURL    *url.URL // the link's URL as the upstream returned it; nil after a redirect
	redirector     string   // see live.Origin
	credential     live.Credential
	source         live.Source
	features       live.SourceFeatures // of source
	sdp            *sdp.Session
	missing        string // see live.SourceFeatures
	transport      live.Transport
	isReconnect    bool          // viewers were already watching when the connection was made
	isQuickRedial  bool          // it was made in an outage in which the origin had not timed out yet
	isSuccessor    bool          // the server is the node's newest process
	isSearched     bool          // other origins have been asked as well, if that was necessary
	mayBeUnknown   bool          // another origin lacks the stream, and a viewer may be waiting for that 404
	isRaced        bool          // an originRace has asked them
	onFound        func()        // see live.OpenSourceOptions
	tracksTimeout  time.Duration // likewise
	draining       chan struct{} // likewise
	handshake      time.Duration // how long that has taken at an RTMP origin
	isOtherURL     bool          // the source has backups, and the previous connection was to another of its URLs
	mayBurst       bool          // see live.OpenSourceOptions.OnMayBurst
	isLostAtCheck  bool          // see reconnectSupervisor.isLostAtCheck
	acceptedUntil  time.Time     // see live.Feed.NoteAccepted; zero if a peer has not said
	tried          []string      // this origin, and those that were found unsuitable before it
	hasAlternative func() bool   // reports whether another origin could serve the feed

	flow       *flow.Flow    // set before the source plays
	tsTrack    int           // the track that carries MPEG-TS, or -1; set with flow
	replay     *replayFilter // may be nil; set before the source plays
	lastPacket []moment.Time // by track: when the last packet arrived
	videoGap   time.Duration // the longest that video has paused while other tracks delivered; used only by watch
	isLive     bool          // its media has been reported; used only by watch
	cadence    live.Cadence  // has packets only if mayBurst is set

	watchedSince time.Time    // used only by watch
	hasBuffered  bool         // a live.BufferingSource has filled its buffer; used only by watch
	isOutdated   bool         // the feed should move, but plays here until it has; used only by watch
	isDraining   bool         // likewise, but to another origin, which may never have the stream
	hasSeenClaim bool         // the peer has claimed the stream; used only by watch
	standby      *standbySink // set by replace

	successor atomic.Pointer[standbySink] // of the connection that is about to replace this one

	mu      sync.Mutex // held while media is passed to the flow
	isMuted bool       // another connection has replaced this one
	pace    paceMeter  // of the first track

	stop  context.CancelFunc // stops Source.Run
	ended chan struct{}      // closed when Source.Run has returned; nil while it has not started
	err   error              // the result of Source.Run
}

// isPeer reports whether the source is a peer edge. conn may be nil.
func (s *upstreamSession) isPeer() bool { return s != nil && s.link.Mark != "" }

// isOldProcess reports whether the server is an older process of this node. s may be nil.
func (s *upstreamSession) isOldProcess() bool {
	return s != nil && s.link.Own && !s.isSuccessor
}

// isRTMPOrigin reports whether the server is an RTMP -origin.
func (s *upstreamSession) isRTMPOrigin() bool { return s.onFound != nil }

// isOtherEdge is like isPeer, but false for another process of this node.
func (s *upstreamSession) isOtherEdge() bool { return s.link.Epoch != 0 }

// describe opens the source and reads its SDP.
func (s *upstreamSession) describe(ctx context.Context) error {
	p := s.sup
	_, claims := p.feed.Claim()
	var hops []string
	if p.checked == nil { // an upper tier would forget the pull's hops when the check ends
		hops = p.feed.Hops(s.isPeer())
	}
	if !s.isPeer() {
		s.noteVerdictTTL(live.VerdictTTL)
	}
	began := time.Now()
	source, err := p.cfg.Open(ctx, s.link, live.OpenSourceOptions{
		Feed: p.feed, Log: p.feed.Log, Query: p.feed.UpstreamQuery(), IsReconnect: !s.wantsGOPCache(),
		LostOrigin: p.outage.origin, IsExclusive: p.hasPlayed && p.feed.HasExclusiveSource(),
		HasAlternative: s.hasAlternative, Hops: hops, RefuseRelay: claims && !s.isSuccessor,
		Expected: p.expectedTracks(), FailbackDelay: p.cfg.FailbackDelay, History: p.historyOf(s.link.Origin),
		OnFound: s.onFound, Timeout: s.responseTimeout(), IsCheck: p.checked != nil, OnVerdict: s.noteVerdictTTL,
		Credential: s.credential, TracksTimeout: s.tracksTimeout, Draining: s.draining,
		OnMayBurst: func() { s.mayBurst = true }, Cadence: &s.cadence,
		OnHandshake: func() {
			s.handshake = time.Since(began)
			p.end.noteHandshake(s.link.Origin)
		},
	})
	if err != nil {
		if ctx.Err() != nil && !isRemoteError(err) && !errors.Is(err, ctx.Err()) {
			err = ctx.Err()
		}
		if !s.link.RTSP() && errors.Is(err, context.DeadlineExceeded) { // connected or listening, but in vain
			err = fmt.Errorf("%w: %w", live.ErrNoMedia, err)
		}
		return toRefusal(fmt.Errorf("describe at %s: %w", s.link.Origin, outcome.AtOrigin(s.link.Origin, err)))
	}
	s.source = source
	if source != nil {
		s.features = source.Features()
	}
	if p.checked != nil && !s.link.RTSP() {
		return nil
	}
	if missing := s.features.Missing; missing != nil {
		s.missing = missing()
	}
	if !s.link.RTSP() { // no health check covers such a source
		s.link.Fail(nil)
	}
	s.sdp = source.Description()
	hasVideo := media.Select(media.Tracks(s.sdp.Media), media.Video, media.Any) != nil
	if p.feed.IsAudioOff() && !hasVideo {
		return toRefusal(live.BadSourcef("the stream has %w: its audio is off", live.ErrNoSupportedTrack))
	}
	s.lastPacket = make([]moment.Time, len(s.sdp.Media))
	return nil
}

// handOver releases an origin connection on which only DESCRIBE has been sent, and returns it so that the next mode can
// use it. It closes a connection to a peer edge, or one that was redirected, and returns nil.
func (s *upstreamSession) handOver() *proxy.DescribeResult {
	var d *proxy.DescribeResult
	if hijack := s.features.Hijack; hijack != nil && !s.isPeer() && s.upstreamURL != nil {
		d = hijack()
	}
	if d == nil {
		s.close()
		return nil
	}
	s.sup.current = nil
	link := *s.link
	link.URL = s.upstreamURL
	d.Link, d.Query = &link, s.credential.Key().OriginQuery()
	return d
}

func (s *upstreamSession) setUp(ctx context.Context) (err error) {
	n := s.features.Handshake
	if n == nil {
		return nil
	}
	if s.transport, err = n.Setup(ctx, s.transport); errors.Is(err, live.ErrRetryOverTCP) {
		return s.redialTCP(ctx)
	}
	if err != nil {
		return toRefusal(fmt.Errorf("set up at %s: %w", s.link.Origin, err))
	}
	return nil
}

// play starts the source; into is nil for a trial pull or a standby. If no packet arrives with TransportAuto, it falls
// back to TCP.
func (s *upstreamSession) play(ctx context.Context, into *flow.Flow) error {
	var sink live.Sink = trialPullSink{s}
	if s.flow = into; into != nil {
		sink = s
		s.connectSplicer()
		s.connectReplayFilter(s.sup.replay)
	} else if s.standby != nil {
		sink = s.standby
		s.connectReplayFilter(nil)
	}
	n := s.features.Handshake
	negotiates := n != nil
	if negotiates {
		if err := n.Play(ctx, sink); err != nil {
			return toRefusal(fmt.Errorf("play at %s: %w", s.link.Origin, err))
		}
	}
	s.startRun(sink)
	if !negotiates || s.transport != live.TransportAuto || s.awaitFirstPacket(ctx) {
		return nil
	}
	s.sup.isUDPBlocked = true
	if err := s.redialTCP(ctx); err != nil {
		return err
	}
	if into != nil {
		into = s.sup.feed.Attach(s.sdp)
	}
	return s.play(ctx, into)
}

// connectSplicer makes a source of MPEG-TS continue the transport stream of the feed's previous connections.
func (s *upstreamSession) connectSplicer() {
	s.tsTrack = slices.IndexFunc(s.sdp.Media, func(m sdp.Media) bool {
		return m.IsPlayable() && rtp.CodecOf(m.Encoding) == rtp.MP2T
	})
	switch p := s.sup; {
	case p.splicer != nil && s.isOtherURL:
		p.splicer.Switch()
	case p.splicer != nil:
		p.splicer.OnResume, p.splicer.OnReplay = s.flow.Resume, nil
		if s.standby == nil { // the two connections of a move always overlap
			p.splicer.OnReplay = s.cadence.NoteReplay
		}
		p.splicer.Connect()
	case s.tsTrack >= 0:
		p.splicer = new(tsrtp.Splicer)
	}
}

// connectReplayFilter makes a source leave out what the previous session has delivered, if either is RTSP, as that with
// a failed edge is. A live.ResumableSource can follow only its own kind. An input needs the GOP for its cache. previous
// may be nil.
func (s *upstreamSession) connectReplayFilter(previous *replayFilter) {
	if (s.isRTSP() || previous != nil) && !s.sup.feed.IsInput() {
		s.replay = previous.connect(s.sdp)
	}
}

func (s *upstreamSession) isRTSP() bool { return s.features.Handshake != nil }

func (s *upstreamSession) startRun(sink live.Sink) {
	if f := s.features.Resumable; f != nil {
		f.Follow(s.sup.previous)
		s.sup.previous = f
	}
	ctx, stop := context.WithCancel(context.Background())
	s.stop, s.ended = stop, make(chan struct{})
	go func() {
		defer close(s.ended)
		defer proxy.Recover(s.sup.feed.Log, proxy.ScopeSource, func(cause error) { s.err = cause })
		s.err = s.source.Run(ctx, sink)
	}()
}

// udpProbeTimeout is how long the first packet may take over UDP, which a firewall may drop silently.
const udpProbeTimeout = 3 * time.Second

func (s *upstreamSession) awaitFirstPacket(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, udpProbeTimeout)
	defer cancel()
	for {
		select {
		case <-time.After(10 * time.Millisecond):
			if last, _ := s.lastDelivery(); !last.IsZero() {
				return true
			}
		case <-s.ended:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// redialTCP replaces the source with a new one at the same origin, and sets that up over TCP.
func (s *upstreamSession) redialTCP(ctx context.Context) error {
	s.closeSource()
	f, was := s.sup.feed, s.sdp
	link, err := f.Upstream.DialRTSP(ctx, proxy.DialRequest{Path: f.Path, Direct: true, Origin: s.link.Origin})
	if err != nil {
		return proxy.Refused(err)
	}
	s.link.Close()
	link.URL, link.Search = s.link.URL, s.link.Search
	s.link, s.transport = link, live.TransportTCP
	if err := s.describe(ctx); err != nil {
		return err
	}
	s.sup.stall.Reset()
	if !sdp.Compatible(was, s.sdp, false) {
		return &proxy.Refusal{Reason: proxy.OriginBad, Err: errTracksChanged}
	}
	return s.setUp(ctx)
}

// checkTracks returns errTracksChanged, with the tracks of both sides, unless viewers that received the SDP want can
// continue with this connection.
func (s *upstreamSession) checkTracks(want *sdp.Session) error {
	if !s.sdp.IsVOD() && media.Compatible(want, s.sup.feed.Label(s.sdp), s.sup.cfg.Strict) {
		return nil
	}
	return fmt.Errorf("viewers must reconnect, because %w from %s to %s at %s", errTracksChanged, trackNames(want),
		trackNames(s.sdp), s.link.Origin)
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
func (s *upstreamSession) close() {
	if s.sup.current == s {
		s.sup.current = nil
	}
	s.release()
}

// release is close for a session that need not be the supervisor's.
func (s *upstreamSession) release() {
	defer s.link.Close()
	s.closeSource()
}

func (s *upstreamSession) closeSource() {
	if s.ended != nil {
		s.stop()
		<-s.ended
	}
	source := s.source
	if s.source, s.ended = nil, nil; source != nil {
		source.Close()
	}
}

// wantsGOPCache reports whether viewers lack what another edge or process has in its GOP cache.
func (s *upstreamSession) wantsGOPCache() bool {
	p := s.sup
	switch {
	case !p.hasPlayed:
		return true
	case s.link.Own:
		return p.splicer != nil // which drops what they have
	case p.feed.State() != live.Away || s.link.Origin == p.outage.origin:
		return false
	}
	// That edge has just taken the pull over. These sources are described by their first keyframe, so it has passed.
	hasVideo := slices.ContainsFunc(p.feed.SDP.Media, func(m sdp.Media) bool { return m.Type == "video" })
	return hasVideo && (p.mayUseRTMP() || p.feed.IsResponse())
}

// mute returns when the connection passes no more media to the flow.
func (s *upstreamSession) mute() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isMuted = true
}

// Packet implements live.Sink.
func (s *upstreamSession) Packet(track int, pkt []byte, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.successor.Load(); k != nil && !s.isMuted {
		s.isMuted = k.takesOverAt(track, pkt, now)
	}
	if s.isMuted {
		return
	}
	s.notePacket(track, now)
	if track == 0 && !s.sup.stall.Paced {
		s.sup.stall.Paced = s.pace.observe(pkt, s.sdp.Media[0].ClockRate, now)
	}
	s.sup.stall.Observe(now)
	if track != s.tsTrack && s.replay != nil {
		s.replay.filter(track, pkt, now, s.flow)
		return
	}
	if track != s.tsTrack {
		s.flow.Packet(track, pkt, now)
		return
	}
	s.sup.splicer.Splice(pkt, now, func(pkt []byte) {
		if s.sup.feed.IsAudioOff() {
			pkt = s.sup.audioFilter.Filter(pkt)
		}
		s.flow.Packet(track, pkt, now)
	})
}

// notePacket records the arrival of a packet, unless its track was added later, and so is not watched.
func (s *upstreamSession) notePacket(track int, now time.Time) {
	if track < len(s.lastPacket) {
		s.lastPacket[track].Store(now)
	}
	if s.mayBurst {
		s.cadence.NotePacket()
	}
}

// SetTracks implements live.TrackAddingSink.
func (s *upstreamSession) SetTracks(all *sdp.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isMuted {
		s.flow.SetTracks(all)
	}
}

// Discontinuity implements tsrtp.DiscontinuitySink.
func (s *upstreamSession) Discontinuity() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isMuted {
		s.sup.splicer.Discontinuity()
	}
}

// Report implements live.Sink.
func (s *upstreamSession) Report(track int, ntp uint64, ts uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isMuted {
		s.flow.SenderReport(track, ntp, ts)
	}
}

// Resume implements flv.ResumingSink. An input needs the GOP for its cache, from which its path restarts.
func (s *upstreamSession) Resume() bool {
	if s.sup.feed.IsInput() {
		return false
	}
	s.flow.Resume()
	return true
}

// IsIdle reports whether the feed has no receivers, so that the source may read less often.
func (s *upstreamSession) IsIdle() bool { return s.flow.IsIdle() }

// NoteEstimatedArrivals is called by a source that does so.
func (s *upstreamSession) NoteEstimatedArrivals() { s.flow.NoteEstimatedArrivals() }

// Lost implements live.Sink.
func (s *upstreamSession) Lost(n int) { s.sup.feed.CountLost(n) }

// Title implements live.Sink.
func (s *upstreamSession) Title(title string) { s.flow.SetTitle(title) }
