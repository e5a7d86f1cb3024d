package live

import (
	"math"
	"slices"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/media/rtpjpeg"
)

// Stats returns the feed's tracks and figures. It leaves out the tracks of an input, since probing those would make it
// store packets again.
func (f *Feed) Stats() stream.Stats {
	f.mu.Lock()
	s := stream.Stats{Origin: f.origin.Name, Viewers: f.viewers.countClients(), Reconnects: max(0, f.pulls-1)}
	older := f.traffic.older
	s.Reception = f.meter.Reception()
	f.mu.Unlock()
	if !f.IsOpen() {
		return s
	}
	if !f.IsInput() {
		s.Tracks = s.Adjust(f.TrackInfo())
	}
	s.Title, s.LostPackets = f.Flow.Title(), f.LostPackets()
	s.Packaging = f.packaging()
	problem, warnings := f.problems()
	if problem != "" {
		s.Warnings = []string{problem}
	}
	s.Warnings = append(s.Warnings, warnings...)
	if status := f.Progress.Status(); status.State == stream.Live {
		s.Uptime = int64(time.Since(status.Since).Seconds())
		s.BitrateIn, s.BitrateOut = f.sampleTraffic().bitratesSince(older)
	}
	return s
}

// tsPerRTP is the usual number of MPEG-TS packets in an RTP packet.
const tsPerRTP = 7

// LostPackets returns the packets that an open feed has lost upstream; for MPEG-TS, these are TS packets. A source over
// TCP counts none, but the sequence numbers of its video show what was lost on an earlier hop.
func (f *Feed) LostPackets() uint64 {
	_, _, missing := f.Flow.Counts()
	if f.IsTS() {
		missing *= tsPerRTP
	}
	return max(f.lost.Load(), missing)
}

func (f *Feed) measureReception() {
	a := stream.Arrival{Lost: f.LostPackets()}
	a.Position, a.At = f.Flow.LiveEdge()
	a.Packets, a.Frames, _ = f.Flow.Counts()
	if f.IsTS() {
		a.Packets = f.Flow.BytesReceived() / tsrtp.PacketSize
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	a.Jitter = f.bursts.LongestPause
	if a.At.After(f.since) { // an earlier one is from the previous source
		f.meter.Observe(a)
	}
}

// A PeerViewer is a Viewer that may be another edge. Such a viewer keeps the feed alive, but is not counted in Stats.
type PeerViewer interface {
	IsPeer() bool
}

func (s *viewerSet) countClients() (n int) {
	for v := range s.members {
		if p, ok := v.(PeerViewer); !ok || !p.IsPeer() {
			n++
		}
	}
	return n
}

// A trafficSample holds the byte counters of a feed at one time.
type trafficSample struct {
	at             time.Time
	received, sent uint64
	pts            time.Duration // of the last frame; 0 before the first
}

// A bitrateWindow holds two samples that are trafficInterval apart. Bit rates are averages since the older one.
type bitrateWindow struct {
	older, newer trafficSample
	firstFrame   trafficSample // the first sample that has a PTS
}

const trafficInterval = 5 * time.Second

func (f *Feed) sampleTraffic() trafficSample {
	s := trafficSample{at: time.Now(), received: f.Flow.BytesReceived()}
	s.pts, _ = f.Flow.LiveEdge()
	if f.Counters.label == f.Path { // otherwise many streams share the counter
		s.sent = f.Counters.sent.Load()
	}
	return s
}

// BitRate returns the bit rate that a viewer of an open feed needs: the measured one, or the declared one if that is
// higher. It is 0 if neither is known.
func (f *Feed) BitRate() proxy.BitRate {
	f.mu.Lock()
	older := f.traffic.older
	if older.pts == 0 {
		older = f.traffic.firstFrame
	}
	f.mu.Unlock()
	s, declared := f.sampleTraffic(), proxy.BitRate(f.SDP.BitRate())
	span := s.pts - older.pts                 // media time, because a source may begin with a burst
	if older.pts == 0 || span < time.Second { // a keyframe would dominate a shorter span
		return declared
	}
	return max(declared, proxy.BitRate(8*float64(s.received-older.received)/span.Seconds()))
}

// advanceTraffic takes a sample if one is due.
func (f *Feed) advanceTraffic() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.traffic.firstFrame.pts == 0 {
		f.traffic.firstFrame = f.sampleTraffic()
	}
	if w := &f.traffic; time.Since(w.newer.at) >= trafficInterval {
		w.older, w.newer = w.newer, f.sampleTraffic()
	}
}

func (s trafficSample) bitratesSince(older trafficSample) (in, out int64) {
	seconds := max(s.at.Sub(older.at).Seconds(), 0.1)
	return int64(8 * float64(s.received-older.received) / seconds), int64(8 * float64(s.sent-older.sent) / seconds)
}

const (
	probeFrames = 40      // video frames that a videoFormatProbe needs
	probeBytes  = 4 << 20 // the most that it reads
	// How long its result is used, if it had enough media and if not.
	tracksTTL, partialTracksTTL = time.Minute, time.Second
)

// A trackInfoCache holds the last description of a feed's tracks, so that polling the API parses little media.
type trackInfoCache struct {
	mu      sync.Mutex
	tracks  []stream.Track
	pulls   int    // of the feed, when tracks was set
	used    uint32 // likewise, the result of Flow.UsedTracks
	expires time.Time
}

// TrackInfo returns a recent result of ProbeTracks.
func (f *Feed) TrackInfo() []stream.Track {
	f.mu.Lock()
	c, pulls := &f.tracks, f.pulls
	f.mu.Unlock()
	used := f.currentFlow().UsedTracks()
	c.mu.Lock()
	defer c.mu.Unlock()
	if pulls != c.pulls || used != c.used || !time.Now().Before(c.expires) {
		tracks, isComplete := f.ProbeTracks()
		ttl := partialTracksTTL
		if isComplete {
			ttl = tracksTTL
		}
		c.tracks, c.pulls, c.used, c.expires = tracks, pulls, used, time.Now().Add(ttl)
	}
	return c.tracks
}

// ProbeTracks describes the tracks of an open feed from its buffered packets, and reports whether more media would add
// nothing. It lists the elementary streams of an MPEG-TS.
func (f *Feed) ProbeTracks() (tracks []stream.Track, isComplete bool) {
	var p videoFormatProbe
	var demuxer *mpegts.Demuxer
	ts := f.tsTrack()
	if p.Begin(f.SDP, nil); ts >= 0 {
		demuxer = mpegts.NewDemuxer(&p)
	}
	r := f.Flow.NewHistoryReader()
	defer r.Stop()
	size := 0
	for size < probeBytes && !p.isComplete() {
		pkt, track := r.Packet()
		if pkt == nil || track == ts && demuxer.Demux(rtp.Payload(pkt)) != nil {
			break
		}
		if size += len(pkt); ts < 0 {
			p.Packet(track, pkt)
		}
	}
	if demuxer != nil {
		pending, unsupported := demuxer.Program()
		if p.hasTS() && len(pending)+len(unsupported) > 0 {
			p.media, p.video = pending, -1
		}
		p.media, p.silent = slices.Concat(p.media, unsupported), demuxer.Silent()
	}
	return f.describeTracks(&p), size >= probeBytes || p.isComplete()
}

// A videoFormatProbe measures the size and frame rate of the first video track. It implements mpegts.TrackSink.
type videoFormatProbe struct {
	media, silent []sdp.Media
	video         int                       // index into media, or -1
	depacketizer  *frames.VideoDepacketizer // nil for other codecs
	used          uint32                    // as Flow.UsedTracks
	width, height int
	first         uint32  // RTP timestamp of the first frame
	times         []int32 // of the frames, relative to first
}

func (p *videoFormatProbe) Begin(s *sdp.Session, _ []uint32) {
	isVideo := func(m sdp.Media) bool { return m.Type == "video" && m.IsPlayable() }
	if *p = (videoFormatProbe{media: s.Media, video: slices.IndexFunc(s.Media, isVideo)}); p.video >= 0 {
		p.depacketizer = frames.NewVideoDepacketizer(&s.Media[p.video])
	}
}

func (p *videoFormatProbe) SetTracks(s *sdp.Session, _ []uint32, _ time.Duration) { p.media = s.Media }

func (p *videoFormatProbe) Packet(track int, pkt []byte) {
	p.used |= 1 << track
	if track != p.video {
		return
	}
	if len(p.times) == 0 {
		p.first = rtp.Timestamp(pkt)
	}
	if t := int32(rtp.Timestamp(pkt) - p.first); len(p.times) == 0 || t != p.times[len(p.times)-1] {
		p.times = append(p.times, t)
	}
	switch payload := rtp.Payload(pkt); {
	case p.width > 0:
	case p.depacketizer != nil:
		if frame := p.depacketizer.Push(pkt); frame != nil {
			p.width, p.height = frame.Video.Width, frame.Video.Height
		}
	case rtpjpeg.IsTrack(&p.media[track]) && len(payload) >= 8: // RFC 2435 §3.1
		p.width, p.height = 8*int(payload[6]), 8*int(payload[7])
	}
}

// hasTS reports whether the tracks are still those of an MPEG-TS that has not been demuxed.
func (p *videoFormatProbe) hasTS() bool {
	return slices.ContainsFunc(p.media, func(m sdp.Media) bool { return rtp.CodecOf(m.Encoding) == rtp.MP2T })
}

func (p *videoFormatProbe) isComplete() bool {
	return !p.hasTS() && (p.video < 0 || len(p.times) >= probeFrames && (p.width > 0 || p.depacketizer == nil))
}

// frameRate returns the mean rate of frames with the given PTS, or 0. It ignores the last quarter, which may lack
// B-frames that are yet to arrive.
func frameRate(times []int32, clockRate int) float64 {
	slices.Sort(times)
	times = slices.Compact(times)
	n := len(times) - len(times)/4 - 1
	if n < 1 {
		return 0
	}
	return math.Round(100*float64(n)*float64(clockRate)/(float64(times[n])-float64(times[0]))) / 100
}
