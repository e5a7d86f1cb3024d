package hlssource

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/format/muxtest"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
)

const (
	clipDuration = 8 * time.Second
	clipLoops    = 6
)

// A loopedTrack reads one track of the clip clipLoops times, with continuous timestamps.
type loopedTrack struct {
	*cliptest.Clip
	track int
	loop  int
}

func (s *loopedTrack) Packet() ([]byte, int) {
	for s.loop < clipLoops {
		pkt, track := s.Clip.Packet()
		switch {
		case pkt == nil:
			s.Next = 0
			s.loop++
		case track == s.track:
			again := append([]byte(nil), pkt...)
			binary.BigEndian.PutUint32(again[4:],
				rtp.Timestamp(pkt)+uint32(s.loop)*uint32(clipDuration.Seconds())*uint32(s.Media[track].ClockRate))
			return again, 0
		}
	}
	return nil, 0
}

func (s *loopedTrack) Align(ts uint32, _, _ int) uint32 { return ts }
func (s *loopedTrack) Title() string                    { return "" }

func demuxClip(t *testing.T) *cliptest.Clip {
	file := livetest.Clip(t)
	r := &cliptest.DemuxSink{}
	proxytest.Must(t, mpegts.NewDemuxer(r).Demux(file))
	return &r.Clip
}

// tsSegments returns MPEG-TS segments of one track of the looped clip. Video segments start with a keyframe.
func tsSegments(t *testing.T, c *cliptest.Clip, track int, duration time.Duration) (all [][]byte) {
	t.Helper()
	c.Next = 0
	p, err := muxtest.NewTS(&loopedTrack{Clip: c, track: track}, c.Media[track:track+1])
	proxytest.Must(t, err)
	now, cancel := context.WithCancel(t.Context())
	cancel()
	var begin *mpegts.PacketBurst
	for more := true; more; {
		if more = p.Work(1000); begin == nil {
			begin = p.Start(now)
		}
	}
	p.Close()
	first := time.Duration(-1)
	for b := begin; b != nil; b = b.Next(t.Context()) {
		if first < 0 {
			first = b.At
		}
		if b.At-first+duration/50 >= time.Duration(len(all))*duration && (track > 0 || rtp.MP2T.IsKey(b.Bytes)) {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], b.Bytes...)
	}
	if track > 0 {
		for _, ts := range all {
			shiftAudioPTS(ts,
				frames.TimelineStart*int64(90000-c.Media[track].ClockRate)/int64(c.Media[track].ClockRate))
		}
	}
	return all
}

// shiftAudioPTS subtracts ticks from the PTS of each audio PES packet.
func shiftAudioPTS(ts []byte, ticks int64) {
	for ; len(ts) > 0; ts = ts[tsrtp.PacketSize:] {
		i := bytes.Index(ts[:tsrtp.PacketSize], []byte{0, 0, 1, 0xc0})
		if i < 0 || ts[1]&0x40 == 0 {
			continue
		}
		b := ts[i+9:]
		at := int64(b[0]>>1&7)<<30 | int64(b[1])<<22 | int64(b[2]>>1)<<15 | int64(b[3])<<7 | int64(b[4]>>1)
		at -= ticks
		copy(b, []byte{0x21 | byte(at>>29)&0x0e, byte(at >> 22), byte(at>>14) | 1, byte(at >> 7), byte(at<<1) | 1})
	}
}

// packedAudioSegments returns ADTS segments with ID3 timestamps (RFC 8216 §3.4), on the same timeline as tsSegments.
func packedAudioSegments(t *testing.T, c *cliptest.Clip, track int, duration time.Duration) (all [][]byte) {
	t.Helper()
	in, n, rate := frames.NewAudioDepacketizer(&c.Media[track]), 0, c.Media[track].ClockRate
	head := []byte(nil)
	s := &loopedTrack{Clip: c, track: track}
	c.Next = 0
	for pkt, _ := s.Packet(); pkt != nil; pkt, _ = s.Packet() {
		in.Depacketize(pkt, func(frame []byte, _ uint32, ticks int) {
			at := time.Duration(n*ticks) * time.Second / time.Duration(rate)
			if n++; at >= time.Duration(len(all))*duration {
				head = append([]byte("ID3\x04\x00\x00\x00\x00\x00\x3f"+"PRIV\x00\x00\x00\x35\x00\x00"),
					"com.apple.streaming.transportStreamTimestamp\x00"...)
				head = binary.BigEndian.AppendUint64(head, uint64(frames.TimelineStart+int64(at)*9/100_000))
				all = append(all, head)
			}
			size := len(frame) + 7
			head = []byte{0xff, 0xf1, 0x4c, 0x80, byte(size >> 3), byte(size<<5) | 0x1f, 0xfc} // AAC-LC at 48 kHz
			head[3] |= byte(c.Media[track].Channels[0]-'0')<<6 | byte(size>>11)
			all[len(all)-1] = append(append(all[len(all)-1], head...), frame...)
		})
	}
	return all
}

// A renditionServer serves live video and audio playlists with different segment durations. Its arrays are indexed by
// track.
type renditionServer struct {
	playlistServer
	media     [2][][]byte
	durations [2]time.Duration
	delay     [2]time.Duration    // by which its segments are listed late
	outage    [2][2]time.Duration // start and end of a period of 404s
}

func (s *renditionServer) serve(w http.ResponseWriter, r *http.Request) {
	i, name := 0, ""
	if r.URL.Path == "/list" {
		fmt.Fprint(w, "#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",DEFAULT=YES,URI=\"/1/list\"\n"+
			"#EXT-X-STREAM-INF:BANDWIDTH=2,AUDIO=\"a\"\n/0/list\n")
		return
	}
	fmt.Sscanf(r.URL.Path, "/%d/%s", &i, &name) //nolint:errcheck // the tests request only valid paths
	n, since := 0, time.Since(s.start)
	if since >= s.outage[i][0] && since < s.outage[i][1] {
		http.NotFound(w, r)
		return
	}
	if _, err := fmt.Sscan(name, &n); err == nil {
		w.Write(s.media[i][n]) //nolint:errcheck // in memory
		return
	}
	end := int((12*time.Second + since - s.delay[i]) / s.durations[i])
	first := max(0, end-int(12*time.Second/s.durations[i]))
	fmt.Fprintf(w, "#EXTM3U\n#EXT-X-TARGETDURATION:%d\n#EXT-X-MEDIA-SEQUENCE:%d\n",
		int(s.durations[i].Seconds()), first)
	for n := first; n < end; n++ {
		fmt.Fprintf(w, "#EXTINF:%v,\n%d\n", s.durations[i].Seconds(), n)
	}
}

// A syncChecker is a Sink that recognizes the clip's frames, and checks that each track keeps a constant offset from
// the clip's timeline.
type syncChecker struct {
	t           *testing.T
	clip        *cliptest.Clip
	desc        *sdp.Session
	clipTimes   [2]map[string]time.Duration // by frame content: its time in the clip, or -1 if ambiguous
	depacketize [2]func(pkt []byte, onFrame func(what string, ts uint32))
	reports     [2]uint32
	offset      [2]time.Duration // from the clip's timeline to the received one
	frames      [2]int
	last        [2]time.Time
	maxGap      [2]time.Duration // the longest time between packets
}

func newDepacketizers(media []sdp.Media) (depacketize [2]func(pkt []byte, onFrame func(string, uint32))) {
	video, audioSamples, first, started := frames.NewVideoDepacketizer(&media[0]),
		frames.NewAudioDepacketizer(&media[1]), uint32(0), false
	depacketize[0] = func(pkt []byte, onFrame func(string, uint32)) {
		if !started {
			first, started = rtp.Timestamp(pkt), true
		}
		if p := video.Push(pkt); p != nil {
			onFrame(string(p.Data[max(0, len(p.Data)-200):]), first+uint32(codec.Ticks(p.PTS, video.Rate)-frames.TimelineStart))
		}
	}
	depacketize[1] = func(pkt []byte, onFrame func(string, uint32)) {
		audioSamples.Depacketize(pkt, func(frame []byte, ts uint32, _ int) { onFrame(string(frame), ts) })
	}
	return depacketize
}

func newSyncChecker(t *testing.T, c *cliptest.Clip, desc *sdp.Session) *syncChecker {
	e := &syncChecker{t: t, clip: c, desc: desc, depacketize: newDepacketizers(desc.Media)}
	of, firsts := newDepacketizers(c.Media), [2]*uint32{}
	for i := range e.clipTimes {
		e.clipTimes[i] = map[string]time.Duration{}
	}
	for _, p := range c.Packets {
		of[p.Track](p.Raw, func(what string, ts uint32) {
			if firsts[p.Track] == nil {
				firsts[p.Track] = &ts
			}
			at := time.Duration(int32(ts-*firsts[p.Track])) * time.Second / time.Duration(c.Media[p.Track].ClockRate)
			if _, twice := e.clipTimes[p.Track][what]; twice {
				at = -1
			}
			e.clipTimes[p.Track][what] = at
		})
	}
	return e
}

func (e *syncChecker) Packet(i int, pkt []byte, now time.Time) {
	if !e.last[i].IsZero() {
		e.maxGap[i] = max(e.maxGap[i], now.Sub(e.last[i]))
	}
	e.last[i] = now
	e.depacketize[i](pkt, func(what string, ts uint32) {
		at, ok := e.clipTimes[i][what]
		if !ok || at < 0 {
			return // a duplicate, or the clip's last frame
		}
		off := (time.Duration(int32(ts-e.reports[i]))*time.Second/time.Duration(
			e.desc.Media[i].ClockRate) - at) % clipDuration
		if off < 0 {
			off += clipDuration
		}
		if e.frames[i]++; e.frames[i] == 1 {
			e.offset[i] = off
		} else if (e.offset[i] - off).Abs() > time.Millisecond {
			e.t.Errorf("the offset of track %d is %v, but was %v", i, off, e.offset[i])
		}
	})
}

func (e *syncChecker) Report(medium int, _ uint64, ts uint32) { e.reports[medium] = ts }
func (*syncChecker) Lost(int)                                 {}
func (*syncChecker) Title(string)                             {}

// MPEG-TS video stays in sync with a separate audio rendition that has other segment boundaries. If one rendition is
// late or unavailable, the other keeps playing.
func TestSeparateAudioRendition(t *testing.T) {
	c := demuxClip(t)
	video, audio, packedAudio := tsSegments(t, c, 0, 2*time.Second), tsSegments(t, c, 1, 3*time.Second),
		packedAudioSegments(t, c, 1, 3*time.Second)
	f := func(name string, audio [][]byte, prepare func(s *renditionServer), gaps [2]time.Duration) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &renditionServer{
					playlistServer: playlistServer{start: time.Now()}, media: [2][][]byte{video, audio},
					durations: [2]time.Duration{2 * time.Second, 3 * time.Second},
				}
				s.HandleFunc("/", s.serve)
				prepare(s)
				ctx, end := context.WithTimeout(t.Context(), 30*time.Second)
				defer end()
				source := s.open(t, ctx, end)
				if missing := source.Features().Missing(); missing != "" ||
					len(source.Description().Media) != 3 {
					t.Fatalf("%d tracks, missing: %s", len(source.Description().Media), missing)
				}
				e := newSyncChecker(t, c, source.Description())
				err := source.Run(ctx, e)
				if skew := (e.offset[0] - e.offset[1]).Abs(); skew > time.Millisecond || e.frames[0] < 100 ||
					e.frames[1] < 100 {
					t.Errorf("audio is %v off the video, with %d video and %d audio frames: %v", skew, e.frames[0],
						e.frames[1], err)
				}
				for i, limit := range gaps {
					if e.maxGap[i] > limit {
						t.Errorf("track %d has a gap of %v, want at most %v", i, e.maxGap[i], limit)
					}
				}
			})
		})
	}
	const always, s = 200 * time.Millisecond, time.Second
	f("in MPEG-TS", audio, func(*renditionServer) {}, [2]time.Duration{always, always})
	f("packed audio", packedAudio, func(*renditionServer) {}, [2]time.Duration{always, always})
	f("audio late", audio, func(s *renditionServer) { s.delay[1] = 2 * time.Second }, [2]time.Duration{always, always})
	f("audio outage", audio, func(st *renditionServer) { st.outage[1] = [2]time.Duration{8 * s, 20 * s} },
		[2]time.Duration{always, 12 * s})
	f("audio far behind", audio, func(st *renditionServer) { st.delay[1] = 9 * s }, [2]time.Duration{10 * s, 10 * s})
	f("video outage", audio, func(st *renditionServer) { st.outage[0] = [2]time.Duration{8 * s, 13 * s} },
		[2]time.Duration{5 * s, always})
}

// If the audio rendition is unavailable, the video plays alone, and Missing gives the reason.
func TestVideoPlaysWithoutAudioRendition(t *testing.T) {
	video := tsSegments(t, demuxClip(t), 0, 2*time.Second)
	synctest.Test(t, func(t *testing.T) {
		s := &renditionServer{
			playlistServer: playlistServer{start: time.Now()}, media: [2][][]byte{video, nil},
			durations: [2]time.Duration{2 * time.Second, 2 * time.Second},
		}
		s.outage[1][1] = time.Hour
		s.HandleFunc("/", s.serve)
		ctx, end := context.WithTimeout(t.Context(), 10*time.Second)
		defer end()
		source := s.open(t, ctx, end)
		if missing := source.Features().Missing(); !strings.Contains(missing, "404") {
			t.Errorf("Missing() = %q, want the status of the audio playlist", missing)
		}
		sink := &tsSink{limit: 1, cancel: end}
		if source.Run(ctx, sink); len(sink.got) == 0 { //nolint:errcheck // the sink cancels it at the first packet
			t.Error("no video arrives")
		}
	})
}
