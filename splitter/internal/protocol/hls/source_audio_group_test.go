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
	clipLasts  = 8 * time.Second
	clipRepeat = 6
)

// A single is one track of the clip, which is repeated.
type single struct {
	*cliptest.Clip
	track int
	turn  int
}

func (s *single) Packet() ([]byte, int) {
	for s.turn < clipRepeat {
		pkt, track := s.Clip.Packet()
		switch {
		case pkt == nil:
			s.Next = 0
			s.turn++
		case track == s.track:
			again := append([]byte(nil), pkt...)
			binary.BigEndian.PutUint32(again[4:], rtp.Timestamp(pkt)+uint32(s.turn)*uint32(clipLasts.Seconds())*uint32(s.Media[track].ClockRate))
			return again, 0
		}
	}
	return nil, 0
}

func (s *single) Align(ts uint32, _, _ int) uint32 { return ts }
func (s *single) Title() string                    { return "" }

func clipParts(t *testing.T) *cliptest.Clip {
	file := livetest.Clip(t)
	r := &cliptest.Recorder{}
	proxytest.Must(t, mpegts.NewDemuxer(r).Demux(file))
	return &r.Clip
}

// transports are segments of MPEG-TS with one track of the clip, which begin with a key frame if it has pictures.
func transports(t *testing.T, c *cliptest.Clip, track int, lasts time.Duration) (all [][]byte) {
	t.Helper()
	c.Next = 0
	p, err := mpegts.New(&single{Clip: c, track: track}, c.Media[track:track+1])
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
		if b.At-first+lasts/50 >= time.Duration(len(all))*lasts && (track > 0 || rtp.MP2T.IsKey(b.Bytes)) {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], b.Bytes...)
	}
	if track > 0 {
		for _, ts := range all {
			earlier(ts, frames.TimelineStart*int64(90000-c.Media[track].ClockRate)/int64(c.Media[track].ClockRate))
		}
	}
	return all
}

// earlier has sound heard so many ticks earlier.
func earlier(ts []byte, ticks int64) {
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
func packed(t *testing.T, c *cliptest.Clip, track int, lasts time.Duration) (all [][]byte) {
	t.Helper()
	in, n, rate := frames.NewAudioDepacketizer(&c.Media[track]), 0, c.Media[track].ClockRate
	head := []byte(nil)
	s := &single{Clip: c, track: track}
	c.Next = 0
	for pkt, _ := s.Packet(); pkt != nil; pkt, _ = s.Packet() {
		in.Depacketize(pkt, func(frame []byte, _ uint32, ticks int) {
			at := time.Duration(n*ticks) * time.Second / time.Duration(rate)
			if n++; at >= time.Duration(len(all))*lasts {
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
type duo struct {
	site
	media [2][][]byte
	lasts [2]time.Duration
	late  [2]time.Duration    // by how much its segments come later
	away  [2][2]time.Duration // from when to when it is not there
}

func (s *duo) serve(w http.ResponseWriter, r *http.Request) {
	i, name := 0, ""
	if r.URL.Path == "/list" {
		fmt.Fprint(w, "#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",DEFAULT=YES,URI=\"/1/list\"\n#EXT-X-STREAM-INF:BANDWIDTH=2,AUDIO=\"a\"\n/0/list\n")
		return
	}
	fmt.Sscanf(r.URL.Path, "/%d/%s", &i, &name) //nolint:errcheck // "" is not found
	n, since := 0, time.Since(s.began)
	if since >= s.away[i][0] && since < s.away[i][1] {
		http.NotFound(w, r)
		return
	}
	if _, err := fmt.Sscan(name, &n); err == nil {
		w.Write(s.media[i][n]) //nolint:errcheck // it is kept in memory
		return
	}
	end := int((12*time.Second + since - s.late[i]) / s.lasts[i])
	first := max(0, end-int(12*time.Second/s.lasts[i]))
	fmt.Fprintf(w, "#EXTM3U\n#EXT-X-TARGETDURATION:%d\n#EXT-X-MEDIA-SEQUENCE:%d\n", int(s.lasts[i].Seconds()), first)
	for n := first; n < end; n++ {
		fmt.Fprintf(w, "#EXTINF:%v,\n%d\n", s.lasts[i].Seconds(), n)
	}
}

// An ensemble is a Sink that notes when pictures and sound are played by the clip's time, beside when that was.
type ensemble struct {
	t       *testing.T
	clip    *cliptest.Clip
	about   *sdp.Session
	known   [2]map[string]time.Duration // when something is played in the clip
	look    [2]func(pkt []byte, note func(what string, ts uint32))
	reports [2]uint32
	off     [2]time.Duration // from the clip's time to that of what comes
	came    [2]int
	last    [2]time.Time
	quiet   [2]time.Duration // the longest time without a packet
}

func looks(media []sdp.Media) (look [2]func(pkt []byte, note func(string, uint32))) {
	pictures, sounds, first, begun := frames.NewVideoDepacketizer(&media[0]), frames.NewAudioDepacketizer(&media[1]), uint32(0), false
	look[0] = func(pkt []byte, note func(string, uint32)) {
		if !begun {
			first, begun = rtp.Timestamp(pkt), true
		}
		if p := pictures.Depacketize(pkt); p != nil {
			note(string(p.Data[max(0, len(p.Data)-200):]), first+uint32(p.Shown-frames.TimelineStart))
		}
	}
	look[1] = func(pkt []byte, note func(string, uint32)) {
		sounds.Depacketize(pkt, func(frame []byte, ts uint32, _ int) { note(string(frame), ts) })
	}
	return look
}

func newEnsemble(t *testing.T, c *cliptest.Clip, about *sdp.Session) *ensemble {
	e := &ensemble{t: t, clip: c, about: about, look: looks(about.Media)}
	of, firsts := looks(c.Media), [2]*uint32{}
	for i := range e.known {
		e.known[i] = map[string]time.Duration{}
	}
	for _, p := range c.Packets {
		of[p.Track](p.Raw, func(what string, ts uint32) {
			if firsts[p.Track] == nil {
				firsts[p.Track] = &ts
			}
			at := time.Duration(int32(ts-*firsts[p.Track])) * time.Second / time.Duration(c.Media[p.Track].ClockRate)
			if _, twice := e.known[p.Track][what]; twice {
				at = -1
			}
			e.known[p.Track][what] = at
		})
	}
	return e
}

func (e *ensemble) Packet(i int, pkt []byte, now time.Time) {
	if !e.last[i].IsZero() {
		e.quiet[i] = max(e.quiet[i], now.Sub(e.last[i]))
	}
	e.last[i] = now
	e.look[i](pkt, func(what string, ts uint32) {
		at, ok := e.known[i][what]
		if !ok || at < 0 {
			return // it is like another one, or the last one of the clip
		}
		off := (time.Duration(int32(ts-e.reports[i]))*time.Second/time.Duration(e.about.Media[i].ClockRate) - at) % clipLasts
		if off < 0 {
			off += clipLasts
		}
		if e.came[i]++; e.came[i] == 1 {
			e.off[i] = off
		} else if (e.off[i] - off).Abs() > time.Millisecond {
			e.t.Errorf("medium %d is off by %v, and was by %v", i, off, e.off[i])
		}
	})
}

func (e *ensemble) Report(medium int, _ uint64, ts uint32) { e.reports[medium] = ts }
func (*ensemble) Lost(int)                                 {}
func (*ensemble) Title(string)                             {}

// Pictures in MPEG-TS play with the sound of another playlist, whose segments begin elsewhere. They stay together, also when one of them
// is late, or away for a while: the other one goes on.
func TestTwoPlaylists(t *testing.T) {
	c := clipParts(t)
	pictures, audio, alone := transports(t, c, 0, 2*time.Second), transports(t, c, 1, 3*time.Second), packed(t, c, 1, 3*time.Second)
	f := func(name string, audio [][]byte, prepare func(s *duo), gaps [2]time.Duration) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &duo{site: site{began: time.Now()}, media: [2][][]byte{pictures, audio}, lasts: [2]time.Duration{2 * time.Second, 3 * time.Second}}
				s.HandleFunc("/", s.serve)
				prepare(s)
				ctx, end := context.WithTimeout(t.Context(), 30*time.Second)
				defer end()
				source := s.open(t, ctx, end)
				if lacks := source.(live.Partial).Missing(); lacks != "" || len(source.Description().Media) != 2 {
					t.Fatalf("%d media, without %s", len(source.Description().Media), lacks)
				}
				e := newEnsemble(t, c, source.Description())
				err := source.Run(ctx, e)
				if apart := (e.off[0] - e.off[1]).Abs(); apart > time.Millisecond || e.came[0] < 100 || e.came[1] < 100 {
					t.Errorf("sound is %v from its pictures, of which %d came, and %d of sound: %v", apart, e.came[0], e.came[1], err)
				}
				for i, limit := range gaps {
					if e.quiet[i] > limit {
						t.Errorf("nothing comes of medium %d for %v, want %v at most", i, e.quiet[i], limit)
					}
				}
			})
		})
	}
	const always, s = 200 * time.Millisecond, time.Second
	f("in MPEG-TS", audio, func(*duo) {}, [2]time.Duration{always, always})
	f("alone", alone, func(*duo) {}, [2]time.Duration{always, always})
	f("late", audio, func(s *duo) { s.late[1] = 2 * time.Second }, [2]time.Duration{always, always})
	f("away for a while", audio, func(st *duo) { st.away[1] = [2]time.Duration{8 * s, 20 * s} }, [2]time.Duration{always, 12 * s})
	f("far behind", audio, func(st *duo) { st.late[1] = 9 * s }, [2]time.Duration{10 * s, 10 * s})
	f("pictures away", audio, func(st *duo) { st.away[0] = [2]time.Duration{8 * s, 13 * s} }, [2]time.Duration{5 * s, always})
}

// Where no sound is to be had, the pictures play without it, and the source says so.
func TestPicturesAlone(t *testing.T) {
	pictures := transports(t, clipParts(t), 0, 2*time.Second)
	synctest.Test(t, func(t *testing.T) {
		s := &duo{site: site{began: time.Now()}, media: [2][][]byte{pictures, nil}, lasts: [2]time.Duration{2 * time.Second, 2 * time.Second}}
		s.away[1][1] = time.Hour
		s.HandleFunc("/", s.serve)
		ctx, end := context.WithTimeout(t.Context(), 10*time.Second)
		defer end()
		source := s.open(t, ctx, end)
		if lacks := source.(live.Partial).Missing(); !strings.Contains(lacks, "404") {
			t.Errorf("it lacks %q, want why the sound is not there", lacks)
		}
		sink := &counter{enough: 1, end: end}
		if source.Run(ctx, sink); len(sink.got) == 0 { //nolint:errcheck // it ends with the first pictures
			t.Error("no pictures come")
		}
	})
}

// What is in memory of a playlist has a limit, however large its segments are.
func TestRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, got := newPlaylistFollower(nil), make(chan *segment, 10)
		get := func(context.Context) (*segment, error) { return &segment{data: make([]byte, maxSegmentBytes-1)}, nil }
		ctx, end := context.WithCancel(t.Context())
		go func() {
			defer close(got)
			for s, err := l.withBudget(ctx, get); err == nil; s, err = l.withBudget(ctx, get) {
				got <- s
			}
		}()
		synctest.Wait()
		if len(got) != 2 {
			t.Errorf("%d segments are in memory", len(got))
		}
		l.release(<-got)
		synctest.Wait()
		if len(got) != 2 {
			t.Errorf("%d segments are in memory when one has been played", len(got))
		}
		end()
		synctest.Wait()
	})
}
