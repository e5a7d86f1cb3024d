package splitter_test

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"sort"
	"sync"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

const (
	unsteadyAudioRate   = 32000
	unsteadyAudioFrame  = 1024 * time.Second / unsteadyAudioRate
	unsteadyFrame       = 8 * unsteadyAudioFrame
	unsteadyGOPFrames   = 8
	unsteadyGOP         = unsteadyGOPFrames * unsteadyFrame
	unsteadySPS         = "\x67\x42\xc0\x1e\x95\xa7\x90"
	unsteadyPPS         = "\x68\xce\x38\x80"
	unsteadyAudioConfig = "\x12\x88"

	// settlingTime is how long the dates may take to follow an event.
	settlingTime = 8 * time.Second
	markSize     = len("<V0000000>")
)

var unsteadySDP = (&sharedEncoder{gop: 1, audioRate: unsteadyAudioRate}).sdp()

type sourceKind string

const (
	rtspSource      sourceKind = "RTSP"
	tsSource        sourceKind = "MPEG-TS"
	flvSource       sourceKind = "FLV"
	ladderSource    sourceKind = "ladder" // two FLV outputs of one encoder, of which /late has more latency
	publishedSource sourceKind = "publisher"
)

var sourceKinds = []sourceKind{rtspSource, tsSource, flvSource, ladderSource, publishedSource}

type sourceEvent string

const (
	backlog  sourceEvent = "backlog"  // the first frames come at ten times their speed
	outage   sourceEvent = "outage"   // the source returns later, with other timestamps
	failover sourceEvent = "failover" // another one takes over at once
	stall    sourceEvent = "stall"    // a burst makes up for it
	pause    sourceEvent = "pause"    // the source's clock stops too
)

// An unsteadySource is an upstream with a random schedule. Each video frame ends with its number, and so does the audio
// frame that is captured with it.
type unsteadySource struct {
	proxytest.Upstream
	t         *testing.T
	kind      sourceKind
	began     time.Time
	rate      float64 // of its clock
	lookahead int     // of /late, in frames
	frames    []scheduledFrame
	conns     sync.WaitGroup
}

type scheduledFrame struct {
	due, pts time.Duration
	session  int
	event    sourceEvent   // the last one
	since    time.Duration // from the end of that
}

func newUnsteadySource(t *testing.T, seed int, length time.Duration) *unsteadySource {
	r := rand.New(rand.NewPCG(uint64(seed), 0))
	between := func(a, b float64) time.Duration { return time.Duration((a + (b-a)*r.Float64()) * 1e9) }
	s := &unsteadySource{t: t, kind: sourceKinds[seed%len(sourceKinds)], began: time.Now(), lookahead: r.IntN(6)}
	s.DialFunc = s.dial
	t.Cleanup(s.conns.Wait)
	s.rate = []float64{1, 1.0002, 0.9998, 1.02, 0.98, 1.2, 0.84}[r.IntN(7)]
	jitter, ahead := 0.1*r.Float64(), max(between(-10, 30), 0)
	t.Logf("%s at the rate %v, with a jitter of %.3f s and a backlog of %v", s.kind, s.rate, jitter, ahead)

	f := scheduledFrame{pts: time.Minute, event: backlog}
	var at, resumed time.Duration
	for next := 30 * time.Second; at < length+time.Minute; f.pts += unsteadyFrame {
		if at > next {
			f.event = []sourceEvent{outage, failover, stall, pause}[r.IntN(4)]
			resumed = at + map[sourceEvent]time.Duration{
				outage: between(2, 20), stall: between(1, 4), pause: between(2, 4),
			}[f.event]
			if f.event != stall {
				at = resumed
			}
			if f.event == outage || f.event == failover {
				f.session, f.pts = f.session+1, between(60, 90000).Truncate(time.Second)
			}
			next = resumed + between(25, 30+length.Minutes()/5)
		}
		f.due, f.since = max(at+between(0, jitter), resumed, f.due), at-resumed
		s.frames = append(s.frames, f)
		if ahead > 0 {
			at, resumed, ahead = at+unsteadyFrame/10, at, ahead-unsteadyFrame
		} else {
			at += time.Duration(float64(unsteadyFrame) / s.rate)
		}
	}
	return s
}

func (s *unsteadySource) arrival(frame int) time.Time { return s.began.Add(s.frames[frame].due) }

func (s *unsteadySource) frameAt(t time.Time) int {
	return sort.Search(len(s.frames), func(n int) bool { return !s.arrival(n).Before(t) })
}

// isSteadyAt reports whether the last event has passed, and the next one is not in the frame's segment.
func (s *unsteadySource) isSteadyAt(frame int) bool {
	return min(s.frames[frame].since, s.frames[frame+2*unsteadyGOPFrames].since) > settlingTime
}

func (s *unsteadySource) describe(frame int) string {
	f := s.frames[frame]
	return fmt.Sprintf("frame %d (%v after the %s)", frame, f.since.Round(time.Millisecond), f.event)
}

func (s *unsteadySource) dial(_ context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	latency := 0
	if w.Path == "/late" {
		latency = s.lookahead
	}
	first := s.frameAt(time.Now().Add(time.Nanosecond))
	if time.Until(s.arrival(first)) > time.Second || s.kind == publishedSource {
		return nil, &proxy.Refusal{Reason: proxy.OriginDown}
	}
	client, server := net.Pipe()
	u := &url.URL{Scheme: "http", Host: "source", Path: w.Path}
	if s.kind == rtspSource {
		u.Scheme = "rtsp"
		origin := &scriptedOrigin{sdp: unsteadySDP}
		origin.play = func(c net.Conn) { s.play(c, first, 0, newRTPEncoder()) }
		s.conns.Go(func() { origin.serve(server); origin.wg.Wait() })
	} else {
		s.conns.Go(func() { s.serveHTTP(server, first, latency) })
	}
	return &proxy.Link{Conn: client, URL: u, Origin: "source", Fail: func(error) {}}, nil
}

// publish sends each session over an RTSP connection of its own.
func (s *unsteadySource) publish(to pipeEdge) {
	for n, f := range s.frames {
		if n > 0 && f.session == s.frames[n-1].session {
			continue
		}
		if n > 0 && !proxy.Sleep(s.t.Context(), time.Until(s.arrival(n))) {
			return
		}
		s.play(to.record(s.t, "/tv", unsteadySDP), n, 0, newRTPEncoder())
	}
}

func (s *unsteadySource) serveHTTP(c net.Conn, first, latency int) {
	if _, err := http.ReadRequest(bufio.NewReader(c)); err != nil {
		return
	}
	fmt.Fprint(c, "HTTP/1.0 200 OK\r\n\r\n")
	if s.kind == tsSource {
		s.play(c, first, latency, newTSEncoder(s.t))
		return
	}
	const avcC = "\x01\x42\xc0\x1e\xff\xe1\x00\x07" + unsteadySPS + "\x01\x00\x04" + unsteadyPPS
	head := []byte("FLV\x01\x05\x00\x00\x00\x09\x00\x00\x00\x00")
	head = flv.Tag{Type: flv.Data, Body: make([]byte, 1024)}.Append(head) // completes the detection of the format
	head = flv.Tag{Type: flv.Video, Body: []byte("\x17\x00\x00\x00\x00" + avcC)}.Append(head)
	head = flv.Tag{Type: flv.Audio, Body: []byte("\xaf\x00" + unsteadyAudioConfig)}.Append(head)
	if _, err := c.Write(head); err == nil {
		s.play(c, first, latency, appendFLV)
	}
}

// A frameEncoder appends a frame of video, which is track 0, or of audio.
type frameEncoder func(b []byte, f *media.Frame) []byte

// play sends the frames of one session. Each video frame follows the audio that was captured before it.
func (s *unsteadySource) play(c net.Conn, first, latency int, encode frameEncoder) {
	defer c.Close()
	var b []byte
	for n := first; s.frames[n+latency].session == s.frames[first].session; n++ {
		pts := s.frames[n].pts
		b = b[:0]
		for at := pts - unsteadyFrame; at < pts && n > first; at += unsteadyAudioFrame {
			f := media.Frame{Track: 1, PTS: at, DTS: at, Duration: unsteadyAudioFrame, Data: []byte("audio")}
			if at == pts-unsteadyFrame {
				f.Data = fmt.Appendf(nil, "<A%07d>", n-1)
			}
			b = encode(b, &f)
		}
		f := media.Frame{PTS: pts, DTS: pts, Duration: unsteadyFrame, IsKey: n%unsteadyGOPFrames == 0}
		slice := binary.BigEndian.AppendUint32(nil, uint32(0x419a002a|n%unsteadyGOPFrames<<9))
		if f.IsKey {
			slice = []byte("\x65\x88\x80\x48\x68")
		}
		f.Data = fmt.Appendf([]byte{0, 0, 0, byte(len(slice) + markSize)}, "%s<V%07d>", slice, n)
		b = encode(b, &f)
		if !proxy.Sleep(s.t.Context(), time.Until(s.arrival(n+latency))) {
			return
		}
		if _, err := c.Write(b); err != nil {
			return
		}
	}
}

func appendFLV(b []byte, f *media.Frame) []byte {
	kind, head := flv.Video, "\x27\x01\x00\x00\x00"
	if f.Track == 1 {
		kind, head = flv.Audio, "\xaf\x01"
	} else if f.IsKey {
		head = "\x17\x01\x00\x00\x00"
	}
	return flv.Tag{Type: kind, Time: uint32(f.PTS.Milliseconds()), Body: append([]byte(head), f.Data...)}.Append(b)
}

// newRTPEncoder returns an encoder for interleaved RTP, with sender reports by the source's clock.
func newRTPEncoder() frameEncoder {
	video, audio := frames.Packetizer{Type: 96, Most: 200}, frames.Packetizer{Type: 97, Most: 200}
	rates, nextReport := []int{90000, unsteadyAudioRate}, time.Duration(0)
	return func(b []byte, f *media.Frame) []byte {
		on := func(channel int) func([]byte) {
			return func(pkt []byte) { b = append(append(b, '$', byte(channel), 0, byte(len(pkt))), pkt...) }
		}
		if f.PTS >= nextReport {
			nextReport = f.PTS + 5*time.Second
			for track, rate := range rates {
				r := rtp.SenderReport{Time: time.Unix(1e9, int64(f.PTS)), RTP: uint32(rtp.Ticks(f.PTS, rate))}
				on(2*track + 1)(r.Append(nil, "source"))
			}
		}
		ts := uint32(rtp.Ticks(f.PTS, rates[f.Track]))
		if f.Track == 0 {
			video.WriteNAL(rtp.H264, f.Data[4:], ts, true, on(0))
		} else {
			audio.WriteAudio(media.AAC, f.Data, ts, on(2))
		}
		return b
	}
}

// newTSEncoder returns an encoder for MPEG-TS with a program guide, which is recorded as it arrives too.
func newTSEncoder(t *testing.T) frameEncoder {
	aac, _ := media.AACTrack([]byte(unsteadyAudioConfig))
	aac.ID = 1
	p, err := mpegts.NewPackager([]media.Track{media.VideoTrack(media.H264), aac})
	proxytest.Must(t, err)
	video := &media.VideoParams{Codec: rtp.H264, Sets: [][]byte{[]byte(unsteadySPS), []byte(unsteadyPPS)}}
	audio, eit := frames.AudioParamsOf(&aac), [188]byte{0x47, 0x40, 0x12, 0x10}
	var last *mpegts.PacketBurst
	return func(b []byte, f *media.Frame) []byte {
		if last == nil && !f.IsKey {
			return b
		}
		if f.Track == 0 {
			f.Video, b = video, append(b, eit[:]...)
		} else {
			f.Audio = audio
		}
		p.WriteFrame(f)
		if last == nil {
			last = p.Start(t.Context())
			b = append(b, last.Bytes...)
		}
		for next := last.After(); next != nil; next = next.After() {
			last, b = next, append(b, next.Bytes...)
		}
		return b
	}
}
