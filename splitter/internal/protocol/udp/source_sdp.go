package udp

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/sys/host"
	"weir/proxy/sys/textfile"
	"weir/proxy/sys/udp"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
)

// An sdpSource receives the RTP tracks that an SDP file describes. Each track has its own RTP and RTCP port.
type sdpSource struct {
	desc    *sdp.Session
	log     *zap.Logger
	leave   []func() // for each port
	tracks  []*trackReceiver
	clocks  *clockSync
	changed chan struct{}             // capacity 1; signals a track's first packet, or a report
	to      atomic.Pointer[live.Sink] // nil before Run
	ended   chan error                // capacity 1
}

var _ live.Source = (*sdpSource)(nil)

func newSDPSource(desc *sdp.Session) *sdpSource {
	return &sdpSource{
		desc: desc, clocks: newClockSync(desc), changed: make(chan struct{}, 1), ended: make(chan error, 1),
	}
}

// SDPFormat reads an SDP file from an HTTP server, and receives the streams that it describes.
var SDPFormat = fetch.StreamFormat{
	Matches: (*fetch.ProbedResponse).IsSDP,
	Open: func(ctx context.Context, res *fetch.ProbedResponse) (live.Source, error) {
		defer res.Cancel()
		text, err := textfile.Read(res.Reader, textfile.SmallLimit)
		if err != nil {
			return nil, fetch.PreferTimeout(ctx, err)
		}
		if err := checkListedSDP(text, res.Client.Link.ListServer); err != nil {
			return nil, err
		}
		return openSDP(ctx, text, "", res.Client.Log)
	},
}

// checkListedSDP keeps a channel list from a remote server from opening unicast ports on the edge.
func checkListedSDP(text []byte, listServer netip.Addr) error {
	desc, err := sdp.ParseFile(textfile.Clean(text))
	if err != nil || !listServer.IsValid() || listServer.IsLoopback() {
		return nil //nolint:nilerr // openSDP reports it
	}
	for i := range desc.Media {
		if to, err := desc.Destination(i); err == nil && !to.At.Addr().IsMulticast() {
			return live.BadSourcef("the SDP file of a fetched channel list must name multicast groups")
		}
	}
	return nil
}

// OpenSDPFile implements live.OpenSourceFunc for file:// URLs.
func OpenSDPFile(ctx context.Context, l *proxy.Link, o live.OpenSourceOptions) (live.Source, error) {
	file, _ := host.FilePath(l.URL.Path)
	text, err := textfile.ReadFile(file, textfile.SmallLimit)
	if err != nil {
		return nil, err
	}
	return openSDP(ctx, text, l.URL.Query().Get("interface"), o.Log)
}

// openSDP listens on the addresses of an SDP file, on the named interface if there is one, and waits for media.
func openSDP(ctx context.Context, text []byte, on string, log *zap.Logger) (live.Source, error) {
	desc, err := sdp.ParseFile(textfile.Clean(text))
	if err != nil {
		return nil, live.BadSourcef("%w", err)
	}
	if at, _ := desc.Destination(0); len(desc.Media) == 1 && rtp.CodecOf(desc.Media[0].Encoding) == rtp.MP2T {
		return listenTS(ctx, udp.ListenConfig{At: at.At, From: at.From, Interface: on}, log)
	}
	s := newSDPSource(desc)
	s.log = log
	for i := range desc.Media {
		if err := s.listen(i, on); err != nil {
			s.Close()
			return nil, err
		}
	}
	if err := s.waitForMedia(ctx); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// senderReportTimeout is how long to wait for sender reports. They synchronize tracks better than arrival times, since
// some senders buffer half a second of audio. Their interval is 5 s ±50%, divided by 1.218 (RFC 3550 §6.3.1).
const senderReportTimeout = 6200 * time.Millisecond

// waitForMedia returns when a packet has arrived. With several tracks, it also waits for their sender reports until
// senderReportTimeout.
func (s *sdpSource) waitForMedia(ctx context.Context) error {
	within := senderReportTimeout
	if end, ok := ctx.Deadline(); ok {
		within = min(within, time.Until(end)*9/10)
	}
	late := time.NewTimer(within)
	defer late.Stop()
	for overdue := false; ; {
		if active, reported := s.clocks.counts(); active > 0 &&
			(overdue || len(s.tracks) == 1 || reported == len(s.tracks)) {
			return nil
		}
		select {
		case <-s.changed:
		case <-late.C:
			overdue = true
		case err := <-s.ended:
			return err
		case <-ctx.Done():
			return fmt.Errorf("no packets received at the addresses of the SDP file: %w", ctx.Err())
		}
	}
}

// A trackReceiver receives the RTP and RTCP of one track.
type trackReceiver struct {
	s      *sdpSource
	track  int
	sender atomic.Uint64 // senderID of the last packet; 0 before the first
	order  rtp.ReorderBuffer
}

func (s *sdpSource) listen(track int, on string) error {
	at, err := s.desc.Destination(track)
	if err != nil {
		return err
	}
	e := &trackReceiver{s: s, track: track}
	s.tracks = append(s.tracks, e)
	for _, port := range slices.Compact([]uint16{at.At.Port(), at.RTCP}) {
		isMedia := port == at.At.Port()
		sub := &socketSubscriber{receive: func(b []byte) { e.onDatagram(b, isMedia) }, fail: s.fail, log: s.log}
		addr := netip.AddrPortFrom(at.At.Addr(), port)
		leave, err := sub.subscribe(udp.ListenConfig{At: addr, From: at.From, Interface: on})
		if err != nil {
			return err
		}
		s.leave = append(s.leave, leave)
	}
	return nil
}

// onDatagram accepts RTP only if isMedia is set, because another track's RTP may arrive at this track's RTCP port.
func (e *trackReceiver) onDatagram(b []byte, isMedia bool) {
	if ssrc, ntp, ts, ok := rtp.ParseSenderReport(b); ok {
		e.onReport(senderReport{ssrc, ntp, ts, rtp.CNAME(b) != ""})
	} else if isMedia {
		e.onPacket(b, time.Now())
	}
}

func (e *trackReceiver) onReport(t senderReport) {
	news := e.s.clocks.report(e.track, t)
	if to := e.s.to.Load(); to != nil {
		for track, t := range news {
			(*to).Report(track, t.ntp, t.ts)
		}
	}
	proxy.Notify(e.s.changed)
}

func (e *trackReceiver) onPacket(b []byte, now time.Time) {
	if rtp.Payload(b) == nil || !e.s.desc.Media[e.track].CarriesMedia(b[1]&0x7f) { // tracks may share a port
		return
	}
	to, sender := e.s.to.Load(), senderID(rtp.SSRC(b))
	before := e.sender.Swap(sender)
	if before != sender || e.s.clocks.isEstimating.Load() {
		if t, due := e.s.clocks.packet(e.track, b, now); due && to != nil {
			(*to).Report(e.track, t.ntp, t.ts)
		}
	}
	if before == 0 {
		proxy.Notify(e.s.changed)
	}
	if to == nil {
		return
	}
	if lost := e.order.Push(b, now, func(b []byte) { (*to).Packet(e.track, b, now) }); lost > 0 {
		(*to).Lost(lost)
	}
}

func (s *sdpSource) fail(err error) { proxy.TrySend(s.ended, err) }

// Features implements live.Source.
func (*sdpSource) Features() live.SourceFeatures { return live.SourceFeatures{} }

// Description implements live.Source.
func (s *sdpSource) Description() *sdp.Session { return s.desc }

// Run implements live.Source.
func (s *sdpSource) Run(ctx context.Context, to live.Sink) error {
	for track, t := range s.clocks.begin(time.Now()) {
		to.Report(track, t.ntp, t.ts)
	}
	s.to.Store(&to)
	defer s.Close()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-s.ended:
		return err
	}
}

// Close implements live.Source. It leaves the groups, and returns when no more packets are delivered.
func (s *sdpSource) Close() {
	for _, leave := range s.leave {
		leave()
	}
}
