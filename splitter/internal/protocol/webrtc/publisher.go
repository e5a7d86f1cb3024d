package webrtc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pion/rtcp"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/dtlssrtp"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

const (
	// maxQueued is how many packets may wait for a publisher's goroutine.
	maxQueued = 1024
	// keyframeInterval is how often a publisher is asked for a keyframe. Browsers send none otherwise, and the GOP
	// cache and HLS need them. A request that had no effect is repeated after pliInterval.
	keyframeInterval = 2 * time.Second
	pliInterval      = 500 * time.Millisecond
	// bitrateLimit is the bandwidth that REMB announces, in bits per second. It is for senders without transport-wide
	// congestion control, which otherwise take 30 s to get from 300 kbit/s to 2.5 Mbit/s.
	bitrateLimit = 20e6
	// feedbackInterval is how often gaps are checked, and reportInterval how often reports and REMB are sent.
	feedbackInterval = 20 * time.Millisecond
	reportInterval   = 500 * time.Millisecond
	// feedbackSSRC identifies us in RTCP.
	feedbackSSRC = 1
)

// A publisher is the endpoint of a WHIP session, and the live.Source of its stream.
type publisher struct {
	*session
	slot        *publish.Publisher
	description *sdp.Session
	queue       chan arrival

	// These belong to the goroutine of Run.
	keys       *dtlssrtp.Keys
	tracks     []*receiver // as in description
	video      *receiver   // nil if there is none
	arrivals   arrivalLog
	keyframeAt time.Time // when the next keyframe is to be requested
	reportAt   time.Time
}

// An arrival is a packet that waits to be decrypted.
type arrival struct {
	pkt []byte
	at  time.Time
}

var (
	errNoCodec           = errors.New("the offer sends no supported codec: " + publishable)
	errSharedPayloadType = errors.New("video and audio have the same payload type, and no distinct a=ssrc; " +
		"give each its own payload type")
)

// newPublisher admits a publisher, and chooses the formats of its offer. The warnings name the tracks that it leaves
// out.
func newPublisher(c *session, client *proxy.Viewer, o *offer) (e endpoint, warnings []string, err error) {
	p := &publisher{session: c, queue: make(chan arrival, maxQueued)}
	if err := p.acceptTracks(o); err != nil {
		return nil, nil, err
	}
	admit := c.server.cfg.Publishers.Admit
	if !client.Publish { // admission control has not resolved the route, because another mode comes first
		admit = c.server.cfg.Publishers.Accept
	}
	if p.slot, err = admit(c.ctx, client); err != nil {
		return nil, nil, err
	}
	context.AfterFunc(p.slot.Context(), func() { c.stop(context.Cause(p.slot.Context())) })
	c.agent.trustsFirst = true
	warnings = o.omittedTracks()
	if warnings != nil {
		c.log.Warn("tracks of a WebRTC publisher are left out", zap.Strings("reasons", warnings))
	}
	return p, warnings, nil
}

// acceptTracks sets up the receivers and the description.
func (p *publisher) acceptTracks(o *offer) (err error) {
	video, audio := o.acceptPublished("video"), o.acceptPublished("audio")
	text := "v=0\r\no=- 0 0 IN IP4 0.0.0.0\r\ns=-\r\nt=0 0\r\n"
	for _, s := range []*section{video, audio} {
		if s != nil {
			t := media.TrackOf(&sdp.Media{Type: s.kind, Format: *s.chosen}, 0)
			t.Config = publishedFmtp(s.chosen)
			text += t.Section(s.chosen.PayloadType)
			p.addTrack(s)
		}
	}
	if p.description, err = sdp.Parse([]byte(text)); err != nil {
		return &proxy.Refusal{Reason: proxy.UnsupportedCodec, Detail: errNoCodec.Error(), Err: errNoCodec}
	}
	if len(p.tracks) < 2 || video.chosen.PayloadType != audio.chosen.PayloadType {
		return nil
	}
	// GStreamer's default is 96 for both, so only the SSRCs tell their packets apart (RFC 8843 §9.2).
	if len(video.ssrcs) == 0 || len(audio.ssrcs) == 0 || video.ssrcs[0] == audio.ssrcs[0] {
		return badRequest(errSharedPayloadType)
	}
	p.tracks[0].offeredSSRC, p.tracks[1].offeredSSRC = new(video.ssrcs[0]), new(audio.ssrcs[0])
	return nil
}

// publishedFmtp returns the format parameters that viewers get. A publisher that names no packetization mode for H.264
// may still send fragments.
func publishedFmtp(f *sdp.Format) string {
	if strings.EqualFold(f.Encoding, "H264") && codec.FmtpValue(f.Fmtp, "packetization-mode") == "" {
		return strings.TrimSuffix("packetization-mode=1;"+f.Fmtp, ";")
	}
	return f.Fmtp
}

func (p *publisher) addTrack(s *section) {
	r := &receiver{
		payloadType: uint8(s.chosen.PayloadType), clockRate: s.chosen.ClockRate, holdTimeout: audioHoldTimeout,
	}
	p.arrivals.extension = cmp.Or(s.twccID, p.arrivals.extension) // the same in all sections of a bundle
	if p.tracks = append(p.tracks, r); s.kind == "video" {
		p.video, r.holdTimeout = r, videoHoldTimeout
	}
}

func (p *publisher) receive(pkt []byte) {
	proxy.TrySend(p.queue, arrival{bytes.Clone(pkt), time.Now()})
}

func (p *publisher) run(keys *dtlssrtp.Keys) error {
	p.keys = keys
	return p.slot.Run(p)
}

func (p *publisher) close(error) { p.slot.Close() }

// Features implements live.Source.
func (*publisher) Features() live.SourceFeatures { return live.SourceFeatures{} }

// Description implements live.Source.
func (p *publisher) Description() *sdp.Session { return p.description }

// Close implements live.Source.
func (p *publisher) Close() {}

// Run implements live.Source.
func (p *publisher) Run(ctx context.Context, to live.Sink) error {
	for i, r := range p.tracks {
		format := rtp.CodecOf(p.description.Media[i].Encoding)
		r.deliver = func(pkt []byte) {
			now := time.Now()
			if format.IsKey(rtp.Payload(pkt)) {
				p.keyframeAt = now.Add(keyframeInterval)
			}
			to.Packet(i, pkt, now)
		}
	}
	feedback, keepAlive := time.NewTicker(feedbackInterval), time.NewTicker(keepAliveInterval)
	defer feedback.Stop()
	defer keepAlive.Stop()
	for {
		select {
		case <-ctx.Done():
			return fmt.Errorf("WebRTC: %w", context.Cause(ctx))
		case a := <-p.queue:
			p.handle(p.keys.Decrypt(a.pkt, a.pkt), to, a.at)
		case now := <-feedback.C:
			p.sendFeedback(to, now)
		case now := <-keepAlive.C:
			p.keepAlive(now)
		}
	}
}

func (p *publisher) handle(pkt []byte, to live.Sink, now time.Time) {
	kind := dtlssrtp.KindOf(pkt)
	if kind == dtlssrtp.Unknown {
		return
	}
	if p.agent.confirm(now); kind == dtlssrtp.RTP {
		p.arrivals.add(pkt, now)
	}
	for i, r := range p.tracks {
		if kind == dtlssrtp.RTP && r.accepts(pkt) {
			r.push(pkt, now)
			return
		}
		if kind != dtlssrtp.RTCP {
			continue
		}
		for b := range rtp.RTCPPackets(pkt) {
			if ssrc, ntp, timestamp, ok := rtp.ParseSenderReport(b); ok && r.isStarted && ssrc == r.ssrc {
				r.lastReport, r.lastReportAt = rtp.CompactNTP(ntp), now
				to.Report(i, ntp, timestamp)
			}
		}
	}
}

// sendFeedback gives up packets that are overdue, and sends the RTCP that is due.
func (p *publisher) sendFeedback(to live.Sink, now time.Time) {
	for _, r := range p.tracks {
		if r.release(now); r.lost > 0 {
			to.Lost(r.lost)
			if soon := now.Add(pliInterval / 5); r == p.video && soon.Before(p.keyframeAt) {
				p.keyframeAt = soon
			}
			r.lost = 0
		}
	}
	feedback := p.reports(now)
	if report := p.arrivals.report(now); report != nil {
		feedback = append(feedback, report)
	}
	if v := p.video; v != nil && v.isStarted {
		if missing := v.nacks(now); len(missing) > 0 {
			feedback = append(feedback, &rtcp.TransportLayerNack{
				SenderSSRC: feedbackSSRC, MediaSSRC: v.ssrc, Nacks: rtcp.NackPairsFromSequenceNumbers(missing),
			})
		}
		if now.After(p.keyframeAt) {
			p.keyframeAt = now.Add(pliInterval)
			feedback = append(feedback, &rtcp.PictureLossIndication{SenderSSRC: feedbackSSRC, MediaSSRC: v.ssrc})
		}
	}
	for _, packet := range feedback { // one by one (RFC 5506), because ffmpeg looks only at the first
		if b, err := packet.Marshal(); err == nil {
			p.send(p.keys.Encrypt(b))
		}
	}
}

// reports returns a receiver report and a REMB, if they are due.
func (p *publisher) reports(now time.Time) []rtcp.Packet {
	if now.Before(p.reportAt) {
		return nil
	}
	report := &rtcp.ReceiverReport{SSRC: feedbackSSRC}
	remb := &rtcp.ReceiverEstimatedMaximumBitrate{SenderSSRC: feedbackSSRC, Bitrate: bitrateLimit}
	for _, r := range p.tracks {
		if r.isStarted {
			report.Reports, remb.SSRCs = append(report.Reports, r.report(now)), append(remb.SSRCs, r.ssrc)
		}
	}
	if remb.SSRCs == nil {
		return nil
	}
	p.reportAt = now.Add(reportInterval)
	return []rtcp.Packet{remb, report}
}
