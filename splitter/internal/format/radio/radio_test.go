package radio

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media/frames"
)

// An mp3Source is a PacketReader of 128 kbit/s MP3 with one frame per packet.
type mp3Source struct {
	sent, available int
	title           string
}

const (
	frameSize       = 417
	framesPerSecond = 44100.0 / 1152
)

// frame returns an MP3 frame that contains the number n.
func frame(n int) []byte {
	f := make([]byte, frameSize)
	copy(f, "\xff\xfb\x90\xc4")
	binary.BigEndian.PutUint32(f[100:], uint32(n))
	return f
}

func (s *mp3Source) Packet() ([]byte, int) {
	if s.sent == s.available {
		return nil, 0
	}
	pkt := append([]byte{0x80, 14}, make([]byte, 14)...) // RTP and RFC 2250 headers
	binary.BigEndian.PutUint32(pkt[4:], uint32(s.sent*1152*90000/44100))
	s.sent++
	return append(pkt, frame(s.sent)...), 0
}

func (s *mp3Source) Title() string { return s.title }

// advance generates and packages the given number of seconds.
func (s *mp3Source) advance(p *fedPackager, seconds float64) {
	s.available += int(seconds * framesPerSecond)
	for p.Work(1000) {
	}
}

func newMP3Source(t *testing.T) (*mp3Source, *fedPackager) {
	t.Helper()
	session, err := sdp.Parse([]byte("v=0\r\nm=audio 0 RTP/AVP 14\r\n"))
	proxytest.Must(t, err)
	s := &mp3Source{}
	p, err := newFed(s, session.Media, Formats[".mp3"])
	proxytest.Must(t, err)
	return s, p
}

// readAll returns the audio and the distinct titles from chunk x on.
func readAll(p *fedPackager, x *Chunk) (all []byte, titles []string) {
	for ; ; x = x.After() {
		all, titles = append(all, x.Bytes...), append(titles, x.Title.Text)
		if x == p.newest.Load() {
			return all, slices.Compact(titles)
		}
	}
}

// firstFrameNumber returns the number of the first frame in b, which must consist of whole frames.
func firstFrameNumber(t *testing.T, b []byte) int {
	t.Helper()
	if h, ok := frames.MPEGHeader(b); !ok || h.Size != frameSize || len(b)%frameSize != 0 {
		t.Fatalf("%d bytes that begin with % x", len(b), b[:4])
	}
	return int(binary.BigEndian.Uint32(b[100:]))
}

// The first frame is available at once. A later viewer starts at a frame boundary burstDuration back, and misses no
// frame.
func TestBurst(t *testing.T) {
	s, p := newMP3Source(t)
	s.advance(p, 1.1/framesPerSecond)
	b, _ := readAll(p, p.Start(t.Context()))
	if n := firstFrameNumber(t, b); n != 1 {
		t.Errorf("the first viewer begins with frame %d", n)
	}
	s.advance(p, 60)
	b, _ = readAll(p, p.Start(t.Context()))
	n, seconds := firstFrameNumber(t, b), float64(len(b)/frameSize)/framesPerSecond
	if seconds < burstDuration.Seconds() || seconds > burstDuration.Seconds()+chunkDuration.Seconds()+0.1 {
		t.Errorf("a new viewer gets %.1f s at once, want %v", seconds, burstDuration)
	}
	for i := range len(b) / frameSize {
		if !bytes.Equal(b[i*frameSize:][:frameSize], frame(n+i)) {
			t.Fatalf("frame %d is another one", n+i)
		}
	}
}

// A viewer that is far behind skips to a frame boundary near the start point for new viewers.
func TestSkip(t *testing.T) {
	s, p := newMP3Source(t)
	s.advance(p, 10)
	x := p.Start(t.Context())
	s.advance(p, (maxLag - burstDuration - 2*time.Second).Seconds())
	if p.Skip(x) != x {
		t.Error("a viewer that is not far behind skips")
	}
	s.advance(p, 3+chunkDuration.Seconds())
	b, _ := readAll(p, p.Skip(x))
	if firstFrameNumber(t,
		b); float64(len(b))/frameSize/framesPerSecond > burstDuration.Seconds()+chunkDuration.Seconds()+0.1 {
		t.Errorf("after skipping, a slow viewer is still %d frames behind", len(b)/frameSize)
	}
}

// Titles arrive in order at each viewer's own metadata interval, and the audio between them is intact.
func TestTitles(t *testing.T) {
	s, p := newMP3Source(t)
	s.advance(p, 10)
	s.title = "Björk – It's Oh So Quiet"
	s.advance(p, 10)
	s.title = ""
	s.advance(p, 1+chunkDuration.Seconds())
	begin := p.start.Load()
	f := func(every int) {
		t.Helper()
		m := ICYInterleaver{Every: every}
		var got, audio []byte
		for x := begin; x != nil; x = x.After() {
			if due := m.Due(len(x.Bytes)); !due {
				got = append(got, m.Pass(x.Bytes)...)
			} else {
				got = m.Append(got, x.Bytes, x.Title)
			}
		}
		var titles []string
		for len(got) > every {
			audio, got = append(audio, got[:every]...), got[every:]
			n := 16 * int(got[0])
			if n > 0 {
				titles = append(titles, strings.TrimRight(string(got[1:1+n]), "\x00"))
			}
			got = got[1+n:]
		}
		if want, _ := readAll(p, begin); !bytes.Equal(append(audio, got...), want) {
			t.Errorf("interval %d: the audio differs", every)
		}
		if want := []string{"StreamTitle='Björk – It's Oh So Quiet';", "StreamTitle='';"}; !slices.Equal(titles, want) {
			t.Errorf("interval %d: titles %q, want %q", every, titles, want)
		}
	}
	f(16000)
	f(1000)
	f(3001)
}

// A long title is truncated at a UTF-8 boundary.
func TestLongTitle(t *testing.T) {
	b := newNowPlayingTitle("-" + strings.Repeat("ö", maxTitleBytes)).block[1:]
	if !utf8.Valid(b) || len(b) < maxTitleBytes {
		t.Errorf("the title is %q", b)
	}
}
