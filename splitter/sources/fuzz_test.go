package sources

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/proxy/sdp"
)

// A discard is a Sink that checks that it gets RTP.
type discard struct{ t *testing.T }

func (d discard) Packet(_ int, pkt []byte, _ time.Time) {
	if !rtp.Valid(pkt) {
		d.t.Errorf("a source delivered an invalid RTP packet: % .16x", pkt)
	}
}
func (discard) Report(int, uint64, uint32) {}
func (discard) Lost(int)                   {}
func (discard) Title(string)               {}

// damage applies up to 50 edits of four bytes each to a copy of b: an offset, a position, and a mask or a length.
func damage(b, edits []byte) []byte {
	b = bytes.Clone(b)
	for edits = edits[:min(len(edits), 200)]; len(edits) >= 4 && len(b) > 4*PacketSize; edits = edits[4:] {
		at := int(binary.BigEndian.Uint16(edits)) % (len(b)/PacketSize - 2) * PacketSize
		if edits[2] >= PacketSize {
			b = slices.Delete(b, at, at+int(edits[3]))
		} else {
			b[at+int(edits[2])] ^= edits[3]
		}
	}
	return b
}

func clipStart(t testing.TB) []byte {
	clip, err := os.ReadFile("../../proxy/origintest/clip.ts")
	proxytest.Must(t, err)
	return clip[:150*PacketSize]
}

// FuzzDatagrams sends a damaged transport stream in datagrams of any size, raw or in RTP.
func FuzzDatagrams(f *testing.F) {
	clip := clipStart(f)
	f.Add(uint16(1296), byte(0), false, []byte{0, 3, 21, 1})
	f.Add(uint16(100), byte(1), true, []byte{0, 1, 255, 9})
	f.Fuzz(func(t *testing.T, size uint16, program byte, overRTP bool, edits []byte) {
		d, seq := &datagrams{Packetizer: NewPacketizer(new(counters)), inRTP: overRTP, kind: 33}, 0
		d.SelectProgram(int(program % 3))
		for b := range slices.Chunk(damage(clip, edits), 20+int(size)%2000) {
			if seq++; overRTP {
				b = RTPPacket(33, seq^int(program>>6), b)
			}
			d.take(b, time.Now(), discard{t})
		}
	})
}

// FuzzPlaylist plays any playlist over damaged segments of every supported container.
func FuzzPlaylist(f *testing.F) {
	clip, fragments := clipStart(f), newShow(f)
	files := map[string][]byte{
		"/ts": clip, "/mp3": song(0)[:3000], "/init": fragments.head.Bytes, "/key": key,
		"/mp4": bytes.Join(fragments.segments[0][:6], nil), "/aes": lock(clip, key, number7),
	}
	const head = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n"
	for _, tags := range []string{
		"#EXTINF:2,\nts\n#EXT-X-DISCONTINUITY\n#EXTINF:2,\n#EXT-X-BYTERANGE:1880@188\nts\n",
		"#EXTINF:2,\nmp3\n#EXT-X-GAP\n#EXTINF:2,\nmp3\n",
		"#EXT-X-MAP:URI=\"init\"\n#EXTINF:2,\nmp4\n#EXTINF:2,\nmp4\n",
		"#EXT-X-KEY:METHOD=AES-128,URI=\"key\",IV=0x7\n#EXTINF:2,\naes\n",
	} {
		f.Add(head+tags, head+"#EXTINF:2,\nts\n", []byte{0, 1, 21, 1})
		f.Add("#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",URI=\"other\"\n"+
			"#EXT-X-STREAM-INF:BANDWIDTH=2,AUDIO=\"a\"\nother\n", head+tags, []byte{})
	}
	f.Fuzz(func(t *testing.T, first, other string, edits []byte) {
		synctest.Test(t, func(t *testing.T) {
			lists := map[string]string{"/list": first, "/other": other}
			w := NewClient(&proxy.Link{URL: &url.URL{Scheme: "http", Host: "tv.example", Path: "/list"}})
			w.Log = failOnLog(t)
			w.HTTP.Transport = handled{http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Write(append(damage(files[r.URL.Path], edits), lists[r.URL.Path]...)) //nolint:errcheck // in memory
				if r.URL.Path == "/list" {
					lists["/list"] = other // on reload
				}
			})}
			ctx, end := context.WithTimeout(t.Context(), 8*time.Second)
			defer end()
			res, err := w.Get(ctx, w.Link.URL, nil)
			proxytest.Must(t, err)
			if s, err := roll(ctx, newList(w), end, res, res.Body); err == nil && s.Run(ctx, discard{t}) == nil {
				t.Error("Run returned nil")
			}
		})
	})
}

// failOnLog returns a logger that fails the test. Sources log nothing but recovered panics.
func failOnLog(t *testing.T) *zap.Logger {
	return proxytest.Logger(t).WithOptions(zap.Hooks(func(e zapcore.Entry) error { t.Error(e.Message); return nil }))
}

// FuzzSession sends any datagrams to the tracks of any SDP file.
func FuzzSession(f *testing.F) {
	report := rtp.SenderReport{SSRC: 0x01020304, Time: time.Unix(1, 0)}.Append(nil, "studio")
	f.Add("v=0\ns=-\nc=IN IP4 127.0.0.1\nm=video 5004 RTP/AVP 96\na=rtpmap:96 H264/90000\n"+
		"m=audio 5006 RTP/AVP 97\na=rtpmap:97 MPEG4-GENERIC/48000/2\na=fmtp:97 sizelength=13;indexlength=3;config=1190\n",
		bytes.Join([][]byte{RTPPacket(96, 1, []byte{0x65, 1}), report, RTPPacket(97, 9, []byte{1})}, []byte("||")))
	f.Fuzz(func(t *testing.T, text string, datagrams []byte) {
		what, err := sdp.ParseSaved([]byte(text))
		if err != nil {
			return
		}
		s, now, to := newSession(what), time.Now(), Sink(discard{t})
		for i := range what.Media {
			s.media = append(s.media, &ear{s: s, medium: i})
		}
		for n, b := range bytes.Split(datagrams, []byte("||")) {
			if now = now.Add(time.Second); n == 2 {
				s.clocks.begin(now)
				s.to.Store(&to)
			}
			for _, e := range s.media {
				if ssrc, ntp, ts, ok := rtp.Report(b); ok {
					e.learn(told{ssrc, ntp, ts, rtp.Name(b) != ""})
				} else {
					e.take(b, now)
				}
			}
		}
	})
}

type buggySink struct{ discard }

func (buggySink) Packet(int, []byte, time.Time) { panic("injected") }

func TestPanicEndsPlaylistSource(t *testing.T) {
	fragments := newShow(t)
	for _, function := range []string{"buggySink", "getAll"} {
		synctest.Test(t, func(t *testing.T) {
			s := &site{began: time.Now()}
			s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) { s.list(w, 3, "#EXT-X-MAP:URI=\"init\"\n") })
			s.HandleFunc("/init", func(w http.ResponseWriter, _ *http.Request) { w.Write(fragments.head.Bytes) }) //nolint:errcheck // in memory
			s.HandleFunc("/{n}", func(w http.ResponseWriter, r *http.Request) {
				if function == "getAll" && r.URL.Path == "/2" {
					panic("injected")
				}
				w.Write(bytes.Join(fragments.segments[0], nil)) //nolint:errcheck // in memory
			})
			ctx, end := context.WithCancel(t.Context())
			defer end()
			source, panics, sink := s.open(t, ctx, end), proxytest.WatchPanics(t, proxy.ScopeSource), Sink(discard{t})
			source.(*renditions).all[0].web.Log = panics.Log
			if function == "buggySink" {
				sink = buggySink{}
			}
			if err := source.Run(ctx, sink); !strings.Contains(err.Error(), "injected") {
				t.Errorf("Run = %v, want the panic", err)
			}
			panics.Expect(function)
		})
	}
}

func TestPanicEndsSDPSource(t *testing.T) {
	panics, host := proxytest.WatchPanics(t, proxy.ScopeSource), proxytest.Host()
	what, err := sdp.ParseSaved([]byte("v=0\ns=-\nc=IN IP4 " + host + "\nm=audio 5004 RTP/AVP 8\n"))
	proxytest.Must(t, err)
	conn, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(host)})
	proxytest.Must(t, err)
	s := newSession(what)
	s.log, s.conns = panics.Log, []*net.UDPConn{conn}
	s.to.Store(new(Sink(buggySink{})))
	s.ears.Go(func() { (&ear{s: s}).hear(conn, true) })
	_, err = conn.WriteTo(RTPPacket(8, 1, []byte("audio")), conn.LocalAddr())
	proxytest.Must(t, err)
	if err := s.Run(t.Context(), buggySink{}); !strings.Contains(err.Error(), "injected") {
		t.Errorf("Run = %v, want the panic", err)
	}
	panics.Expect("buggySink")
}
