package hls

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

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/cliptest"
	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/mpegts"
)

const (
	clipDuration = 8 * time.Second
	clipLoops    = 6
)

// A single is one track of the clip, which is repeated.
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
			binary.BigEndian.PutUint32(again[4:], rtp.Timestamp(pkt)+uint32(s.loop)*uint32(clipDuration.Seconds())*uint32(s.Media[track].ClockRate))
			return again, 0
		}
	}
	return nil, 0
}

func (s *loopedTrack) Align(ts uint32, _, _ int) uint32 { return ts }
func (s *loopedTrack) Title() string                    { return "" }

func demuxClip(t *testing.T) *cliptest.Clip {
	file := livetest.Clip(t)
	r := &cliptest.Recorder{}
	proxytest.Must(t, mpegts.NewDemuxer(r).Demux(file))
	return &r.Clip
}

// transports are segments of MPEG-TS with one track of the clip, which begin with a key frame if it has pictures.
func tsSegments(t *testing.T, c *cliptest.Clip, track int, duration time.Duration) (all [][]byte) {
	t.Helper()
	c.Next = 0
	p, err := mpegts.New(&loopedTrack{Clip: c, track: track}, c.Media[track:track+1])
	proxytest.Must(t, err)
	now, cancel := context.WithCancel(t.Context())
	cancel()
	var begin *mpegts.Burst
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
			shiftAudioPTS(ts, frames.TimelineStart*int64(90000-c.Media[track].ClockRate)/int64(c.Media[track].ClockRate))
		}
	}
	return all
}

// earlier has sound heard so many ticks earlier.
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

// packed are segments of AAC alone, behind tags with their times, which are those that transports has.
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
				head = append([]byte("ID3\x04\x00\x00\x00\x00\x00\x3f"+"PRIV\x00\x00\x00\x35\x00\x00"), "com.apple.streaming.transportStreamTimestamp\x00"...)
				head = binary.BigEndian.AppendUint64(head, uint64(frames.TimelineStart+int64(at)*9/100_000))
				all = append(all, head)
			}
			size := len(frame) + 7
			head = []byte{0xff, 0xf1, 0x4c, 0x80, byte(size >> 3), byte(size<<5) | 0x1f, 0xfc} // AAC-LC of 48 kHz
			head[3] |= byte(c.Media[track].Channels[0]-'0')<<6 | byte(size>>11)
			all[len(all)-1] = append(append(all[len(all)-1], head...), frame...)
		})
	}
	return all
}

// A duo has live playlists of pictures and of sound, whose segments last for different times.
type renditionServer struct {
	playlistServer
	media     [2][][]byte
	durations [2]time.Duration
	delay     [2]time.Duration    // by how much its segments come later
	outage    [2][2]time.Duration // from when to when it is not there
}

func (s *renditionServer) serve(w http.ResponseWriter, r *http.Request) {
	i, name := 0, ""
	if r.URL.Path == "/list" {
		fmt.Fprint(w, "#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",DEFAULT=YES,URI=\"/1/list\"\n#EXT-X-STREAM-INF:BANDWIDTH=2,AUDIO=\"a\"\n/0/list\n")
		return
	}
	fmt.Sscanf(r.URL.Path, "/%d/%s", &i, &name) //nolint:errcheck // "" is not found
	n, since := 0, time.Since(s.start)
	if since >= s.outage[i][0] && since < s.outage[i][1] {
		http.NotFound(w, r)
		return
	}
	if _, err := fmt.Sscan(name, &n); err == nil {
		w.Write(s.media[i][n]) //nolint:errcheck // it is kept in memory
		return
	}
	end := int((12*time.Second + since - s.delay[i]) / s.durations[i])
	first := max(0, end-int(12*time.Second/s.durations[i]))
	fmt.Fprintf(w, "#EXTM3U\n#EXT-X-TARGETDURATION:%d\n#EXT-X-MEDIA-SEQUENCE:%d\n", int(s.durations[i].Seconds()), first)
	for n := first; n < end; n++ {
		fmt.Fprintf(w, "#EXTINF:%v,\n%d\n", s.durations[i].Seconds(), n)
	}
}

// An ensemble is a Sink that notes when pictures and sound are played by the clip's time, beside when that was.
type syncChecker struct {
	t           *testing.T
	clip        *cliptest.Clip
	desc        *sdp.Session
	clipTimes   [2]map[string]time.Duration // when something is played in the clip
	depacketize [2]func(pkt []byte, onFrame func(what string, ts uint32))
	reports     [2]uint32
	offset      [2]time.Duration // from the clip's time to that of what comes
	frames      [2]int
	last        [2]time.Time
	maxGap      [2]time.Duration // the longest time without a packet
}

func newDepacketizers(media []sdp.Media) (depacketize [2]func(pkt []byte, onFrame func(string, uint32))) {
	video, audioSamples, first, begun := frames.NewVideoDepacketizer(&media[0]), frames.NewAudioDepacketizer(&media[1]), uint32(0), false
	depacketize[0] = func(pkt []byte, onFrame func(string, uint32)) {
		if !begun {
			first, begun = rtp.Timestamp(pkt), true
		}
		if p := video.Depacketize(pkt); p != nil {
			onFrame(string(p.Data[max(0, len(p.Data)-200):]), first+uint32(p.Shown-frames.TimelineStart))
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
			return // it is like another one, or the last one of the clip
		}
		off := (time.Duration(int32(ts-e.reports[i]))*time.Second/time.Duration(e.desc.Media[i].ClockRate) - at) % clipDuration
		if off < 0 {
			off += clipDuration
		}
		if e.frames[i]++; e.frames[i] == 1 {
			e.offset[i] = off
		} else if (e.offset[i] - off).Abs() > time.Millisecond {
			e.t.Errorf("medium %d is off by %v, and was by %v", i, off, e.offset[i])
		}
	})
}

func (e *syncChecker) Report(medium int, _ uint64, ts uint32) { e.reports[medium] = ts }
func (*syncChecker) Lost(int)                                 {}
func (*syncChecker) Title(string)                             {}

// Pictures in MPEG-TS play with the sound of another playlist, whose segments begin elsewhere. They stay together, also when one of them
// is late, or away for a while: the other one goes on.
func TestSeparateAudioRendition(t *testing.T) {
	c := demuxClip(t)
	video, audio, packedAudio := tsSegments(t, c, 0, 2*time.Second), tsSegments(t, c, 1, 3*time.Second), packedAudioSegments(t, c, 1, 3*time.Second)
	f := func(name string, audio [][]byte, prepare func(s *renditionServer), gaps [2]time.Duration) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &renditionServer{playlistServer: playlistServer{start: time.Now()}, media: [2][][]byte{video, audio}, durations: [2]time.Duration{2 * time.Second, 3 * time.Second}}
				s.HandleFunc("/", s.serve)
				prepare(s)
				ctx, end := context.WithTimeout(t.Context(), 30*time.Second)
				defer end()
				source := s.open(t, ctx, end)
				if missing := source.(live.Partial).Missing(); missing != "" || len(source.Description().Media) != 2 {
					t.Fatalf("%d media, without %s", len(source.Description().Media), missing)
				}
				e := newSyncChecker(t, c, source.Description())
				err := source.Run(ctx, e)
				if skew := (e.offset[0] - e.offset[1]).Abs(); skew > time.Millisecond || e.frames[0] < 100 || e.frames[1] < 100 {
					t.Errorf("sound is %v from its pictures, of which %d came, and %d of sound: %v", skew, e.frames[0], e.frames[1], err)
				}
				for i, limit := range gaps {
					if e.maxGap[i] > limit {
						t.Errorf("nothing comes of medium %d for %v, want %v at most", i, e.maxGap[i], limit)
					}
				}
			})
		})
	}
	const always, s = 200 * time.Millisecond, time.Second
	f("in MPEG-TS", audio, func(*renditionServer) {}, [2]time.Duration{always, always})
	f("alone", packedAudio, func(*renditionServer) {}, [2]time.Duration{always, always})
	f("late", audio, func(s *renditionServer) { s.delay[1] = 2 * time.Second }, [2]time.Duration{always, always})
	f("away for a while", audio, func(st *renditionServer) { st.outage[1] = [2]time.Duration{8 * s, 20 * s} }, [2]time.Duration{always, 12 * s})
	f("far behind", audio, func(st *renditionServer) { st.delay[1] = 9 * s }, [2]time.Duration{10 * s, 10 * s})
	f("pictures away", audio, func(st *renditionServer) { st.outage[0] = [2]time.Duration{8 * s, 13 * s} }, [2]time.Duration{5 * s, always})
}

// Where no sound is to be had, the pictures play without it, and the source says so.
func TestVideoPlaysWithoutAudioRendition(t *testing.T) {
	video := tsSegments(t, demuxClip(t), 0, 2*time.Second)
	synctest.Test(t, func(t *testing.T) {
		s := &renditionServer{playlistServer: playlistServer{start: time.Now()}, media: [2][][]byte{video, nil}, durations: [2]time.Duration{2 * time.Second, 2 * time.Second}}
		s.outage[1][1] = time.Hour
		s.HandleFunc("/", s.serve)
		ctx, end := context.WithTimeout(t.Context(), 10*time.Second)
		defer end()
		source := s.open(t, ctx, end)
		if missing := source.(live.Partial).Missing(); !strings.Contains(missing, "404") {
			t.Errorf("it lacks %q, want why the sound is not there", missing)
		}
		sink := &tsSink{limit: 1, cancel: end}
		if source.Run(ctx, sink); len(sink.got) == 0 { //nolint:errcheck // it ends with the first pictures
			t.Error("no pictures come")
		}
	})
}
