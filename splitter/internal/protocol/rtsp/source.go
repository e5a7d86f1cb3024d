package rtsp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pion/rtcp"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/sys/moment"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
)

// These RTSP headers are used only when one edge pulls a stream from another.
const (
	// startHeader, with the value flow.StartEdge, requests a start at the live edge instead of at the GOP cache.
	startHeader = "Weir-Start"
	// queryHeader, in a response to DESCRIBE, confirms which URL query the stream belongs to.
	queryHeader = "Weir-Query"
	// connectHeader also confirms the live.Connect in that query. Only 9a18b80e checks it.
	connectHeader = "Weir-Connect"
	// loopPhrase is the reason phrase of proxy.Loop, for which RTSP has no status code.
	loopPhrase = "Loop Detected"
	// relayHeader, in a response to DESCRIBE, names the edge from which this one has the stream.
	relayHeader = "Weir-Relay"
	// burstsHeader, in a response to DESCRIBE, says that the edge waits out long pauses of its source.
	burstsHeader = "Weir-Bursts"
	// steadyHeader, in a response to OPTIONS, says that this source has proved steady, and gets the ordinary timeout.
	steadyHeader = "Weir-Steady"
	// peerAgent is the User-Agent of an edge that takes a flow's hidden tracks. Older ones would offer them to viewers.
	peerAgent = "Weir (all tracks)"
)

var (
	errRelayed    = errors.New("the edge has the stream from another edge")
	errOtherQuery = errors.New("the edge ignores other query parameters than this one")
)

// A pullSource pulls a stream from an RTSP server.
type pullSource struct {
	client *rtspclient.Client
	link   *proxy.Link
	opt    live.OpenSourceOptions
	tracks []int               // by the client's track: its index in the SDP, which may also list backchannels
	order  []rtp.ReorderBuffer // by the client's track; nil over TCP
	burst  *interleaver        // nil over TCP, and for a single track
	sink   atomic.Pointer[live.Sink]
	isOver atomic.Bool // a peer has sent publish.ByeReason

	lastResponse moment.Time // to a request of probe
	isSteady     atomic.Bool // that response had steadyHeader

	stopped  context.Context // done when Run must return; the cause is its error
	stop     context.CancelCauseFunc
	teardown sync.Once
}

// Open implements live.OpenSourceFunc. It sends DESCRIBE.
func Open(ctx context.Context, l *proxy.Link, o live.OpenSourceOptions) (live.Source, error) {
	conn, err := l.Secure(ctx)
	if err != nil {
		return nil, err
	}
	s := &pullSource{link: l, opt: o}
	s.stopped, s.stop = context.WithCancelCause(context.Background())
	agent := "Weir"
	if s.isPeer() {
		agent = peerAgent
	}
	// A peer describes only the tracks that it has. If it refuses a SETUP, it has just lost the whole stream.
	s.client, err = rtspclient.Describe(ctx, rtspclient.Options{
		URL: l.URL.String(), Conn: conn, UserAgent: agent, Timeout: o.Timeout, Partial: !s.isPeer(), Log: o.Log,
		Header: s.header, OnPacket: s.onPacket, OnRTCP: s.onRTCP, Refused: s.onKeepaliveRefused, Asked: s.onRequest,
		BatchReads: true,
	})
	if res, ok := errors.AsType[*rtspclient.StatusError](err); ok && res.Code == 502 && res.Phrase == loopPhrase {
		// Another origin is worth trying, but a peer that passes this on has not failed.
		return nil, &live.SourceError{Reason: proxy.Loop, IsStreamOnly: s.isPeer(), Err: err}
	}
	if err != nil {
		return nil, classify(err)
	}
	if s.isPeer() && o.Query != "" && s.client.Header().Get(queryHeader) != o.Query {
		s.Close()
		return nil, &live.SourceError{Reason: proxy.PeerChain, IsStreamOnly: true, Err: errOtherQuery}
	}
	if s.isPeer() && o.RefuseRelay && s.client.Header().Get(relayHeader) != "" {
		s.Close()
		return nil, &live.SourceError{Reason: proxy.PeerChain, IsStreamOnly: true, Err: errRelayed}
	}
	if ttl, err := time.ParseDuration(s.client.Header().Get(live.VerdictHeader)); err == nil && o.OnVerdict != nil {
		o.OnVerdict(ttl)
	}
	if s.mayBurst() && o.OnMayBurst != nil {
		o.OnMayBurst()
	}
	for i, m := range s.Description().Media {
		if !m.BackChannel {
			s.tracks = append(s.tracks, i)
		}
	}
	return s, nil
}

func (s *pullSource) isPeer() bool { return s.link.Mark != "" }

func (s *pullSource) mayBurst() bool { return s.isPeer() && s.client.Header().Get(burstsHeader) != "" }

// header returns the request headers that identify this edge to a peer edge. After a reconnect, they also ask the peer
// to skip its GOP cache, which this edge's viewers have already seen. An origin gets those of the credential.
func (s *pullSource) header(method string) (h wire.Header) {
	if method == "DESCRIBE" && len(s.opt.Hops) > 0 {
		h.Add("Via", "RTSP/1.0 "+strings.Join(s.opt.Hops, ", RTSP/1.0 "))
	}
	if !s.isPeer() {
		for name, values := range s.opt.Credential.Header() {
			h.Add(name, values[0])
		}
		return h
	}
	h.Add("Weir-Peer", s.link.Mark)
	if method == "PLAY" && (s.opt.IsReconnect || s.relaysLostOrigin()) {
		h.Add(startHeader, flow.StartEdge)
	}
	if method == "DESCRIBE" && s.opt.IsExclusive {
		h.Add(live.ExclusiveHeader, "1")
	}
	sendsCredential := s.opt.IsCheck || live.StreamKey{Query: s.opt.Query}.HasCredential()
	if method == "DESCRIBE" && sendsCredential {
		h.Add(live.CredentialHeader, s.opt.Credential.Encode())
	}
	return h
}

// relaysLostOrigin reports whether the peer still reads from the edge that this one has lost. Its GOP cache then has
// only what viewers have seen.
func (s *pullSource) relaysLostOrigin() bool {
	return s.opt.LostOrigin != "" && s.client.Header().Get(relayHeader) == url.PathEscape(s.opt.LostOrigin)
}

// Features implements live.Source.
func (s *pullSource) Features() live.SourceFeatures {
	return live.SourceFeatures{Handshake: s, Probing: s, Hijack: s.Hijack}
}

// Description implements live.Source.
func (s *pullSource) Description() *sdp.Session { return s.client.SDP() }

// Hijack is for live.SourceFeatures.
func (s *pullSource) Hijack() *proxy.DescribeResult {
	conn, res, cseq := s.client.Hijack()
	if conn == nil {
		return nil
	}
	return &proxy.DescribeResult{Conn: conn, Answer: res, CSeq: cseq}
}

// Setup implements live.HandshakeSource. Between edges and under TLS, media always stays in the connection.
func (s *pullSource) Setup(ctx context.Context, transport live.Transport) (_ live.Transport, err error) {
	if s.isPeer() || s.link.TLS != nil {
		transport = live.TransportTCP
	}
	if transport != live.TransportTCP {
		s.order = make([]rtp.ReorderBuffer, len(s.tracks))
		err = s.client.SetUp(ctx, "udp")
	}
	switch _, isRefused := errors.AsType[*rtspclient.StatusError](err); {
	case transport == live.TransportAuto && errors.Is(err, rtspclient.ErrBadResponse):
		return transport, live.ErrRetryOverTCP
	case transport == live.TransportTCP, transport == live.TransportAuto && isRefused:
		transport, s.order = live.TransportTCP, nil
		err = s.client.SetUp(ctx, "tcp")
	}
	if err != nil {
		return transport, classify(err)
	}
	for i, t := range s.client.Tracks() {
		s.Description().Media[s.tracks[i]].Missing = t.Refused
	}
	return transport, nil
}

// Play implements live.HandshakeSource.
func (s *pullSource) Play(ctx context.Context, to live.Sink) error {
	if len(s.order) > 1 {
		s.burst = newInterleaver(to, s.Description().Media)
		to = s.burst
	}
	s.sink.Store(&to)
	return classify(s.client.Play(ctx, "npt=0.000-"))
}

// Run implements live.Source. It ignores its sink argument, and keeps delivering to the sink that was passed to Play.
func (s *pullSource) Run(ctx context.Context, _ live.Sink) error {
	defer context.AfterFunc(ctx, func() { s.stop(ctx.Err()) })()
	defer context.AfterFunc(s.stopped, s.Close)()
	var wg sync.WaitGroup
	ended := make(chan struct{})
	defer wg.Wait()
	defer close(ended)
	if s.mayBurst() {
		wg.Go(func() {
			defer proxy.Recover(s.opt.Log, proxy.ScopeSource, s.stop)
			s.probe(ctx, ended)
		})
	}
	if s.burst != nil {
		wg.Go(func() {
			defer proxy.Recover(s.opt.Log, proxy.ScopeSource, s.stop)
			s.burst.run(ended)
		})
	}
	err := s.client.Run(context.WithoutCancel(ctx)) // Close ends it, after TEARDOWN
	if s.isOver.Load() {
		err = fmt.Errorf("%w: %w", rtspclient.ErrBye, publish.ErrEnded)
	}
	return cmp.Or(context.Cause(s.stopped), classify(err), io.EOF)
}

// probeInterval is how often a silent peer is asked whether it is alive.
const probeInterval = 500 * time.Millisecond

// probe sends OPTIONS after each probeInterval without media. It returns when ended is closed.
func (s *pullSource) probe(ctx context.Context, ended <-chan struct{}) {
	for {
		before := s.client.Stats().Packets
		select {
		case <-ended:
			return
		case <-time.After(probeInterval):
		}
		if s.client.Stats().Packets != before {
			continue
		}
		res, err := s.client.Request(ctx, "OPTIONS", "", nil, nil)
		if err == nil && res.Code == 200 {
			s.isSteady.Store(res.Header.Get(steadyHeader) != "")
			s.lastResponse.Store(time.Now())
		}
	}
}

// LastResponse implements live.ProbingSource.
func (s *pullSource) LastResponse() time.Time { return s.lastResponse.Load() }

// IsSteady implements live.ProbingSource.
func (s *pullSource) IsSteady() bool { return s.isSteady.Load() }

// Close implements live.Source.
func (s *pullSource) Close() {
	defer proxy.Recover(s.opt.Log, proxy.ScopeSource, nil) // Run calls it on a goroutine of its own
	s.teardown.Do(s.client.Teardown)
}

// onPacket handles an RTP packet from the server. Over UDP, it may be called concurrently for different tracks.
func (s *pullSource) onPacket(track int, pkt []byte) {
	sink := s.sink.Load()
	if sink == nil {
		return
	}
	to, i, now := *sink, s.tracks[track], time.Now()
	if s.order == nil {
		to.Packet(i, pkt, now)
	} else if lost := s.order[track].Push(pkt, now, func(pkt []byte) { to.Packet(i, pkt, now) }); lost > 0 {
		to.Lost(lost)
	}
}

// onRTCP passes on sender reports, and the now-playing title that a peer sends as an SDES NOTE.
func (s *pullSource) onRTCP(track int, pkt []byte) {
	sink := s.sink.Load()
	if sink == nil {
		return
	}
	if _, ntp, ts, ok := rtp.ParseSenderReport(pkt); ok {
		(*sink).Report(s.tracks[track], ntp, ts)
	}
	if title, ok := rtp.SDESNote(pkt); ok && s.isPeer() {
		(*sink).Title(title)
	}
	if s.isPeer() && byeReason(pkt) == publish.ByeReason {
		s.isOver.Store(true)
	}
}

// byeReason returns the reason of the BYE in a compound RTCP packet, or "".
func byeReason(pkt []byte) string {
	for b := range rtp.RTCPPackets(pkt) {
		var bye rtcp.Goodbye
		if bye.Unmarshal(b) == nil {
			return bye.Reason
		}
	}
	return ""
}

// onKeepaliveRefused returns an error if the response to a keepalive ends the session.
func (s *pullSource) onKeepaliveRefused(res *rtspclient.StatusError) error {
	switch {
	case res.Code == 503 && s.opt.HasAlternative():
		return s.drain(res)
	case res.Code == 401, res.Code == 454:
		return res
	}
	return nil
}

// onRequest handles a request from the server. The target of a REDIRECT (RFC 2326 §10.10) is ignored, since only the
// configuration decides which origins have the stream.
func (s *pullSource) onRequest(method string) {
	if method == "REDIRECT" && s.sink.Load() != nil && s.opt.HasAlternative() {
		if err := s.drain(errors.New(method)); err != nil {
			s.stop(err)
		}
	}
}

// drain reports that the server wants the session to move. It returns an error if the session must end for that.
func (s *pullSource) drain(cause error) error {
	if s.opt.Draining == nil || s.isPeer() {
		return fmt.Errorf("%w: %w", cause, live.ErrOriginDraining)
	}
	proxy.Notify(s.opt.Draining)
	return nil
}

// classify wraps an error of the RTSP client in a live.SourceError. Network errors and nil are returned unchanged.
func classify(err error) error {
	res, isResponse := errors.AsType[*rtspclient.StatusError](err)
	switch {
	case isResponse:
		e := &live.SourceError{Reason: reasonOf(res.Code), IsStreamOnly: true, Err: err}
		if to, err := url.Parse(res.Location); err == nil && to.Host != "" {
			e.Location = to
		}
		return e
	case errors.Is(err, rtspclient.ErrBye):
		return &live.SourceError{Reason: proxy.OriginDown, IsStreamOnly: true, Err: err}
	case errors.Is(err, rtspclient.ErrBadResponse), errors.Is(err, wire.ErrMalformed):
		return &live.SourceError{Reason: proxy.OriginBad, Err: err}
	}
	return err
}

// reasonOf maps an origin's status code to the reason that viewers get.
func reasonOf(code int) proxy.Reason {
	switch code {
	case 404, 410:
		return proxy.NotFound
	case 401, 403:
		return proxy.OriginRefused
	case 453, 503:
		return proxy.OriginDown
	}
	return proxy.OriginBad
}
