package icy

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
)

// mp3 returns a 128 kbit/s MP3 frame that carries the number n.
func mp3(n int) []byte {
	f := make([]byte, 417)
	copy(f, "\xff\xfb\x90\xc4")
	binary.BigEndian.PutUint32(f[100:], uint32(n))
	return f
}

// adts returns a 48 kHz stereo ADTS frame that carries the number n.
func adts(n int) []byte {
	f := make([]byte, 200)
	copy(f, []byte{0xff, 0xf1, 0x4c, 0x80, 200 >> 3, 0x1f, 0xfc})
	binary.BigEndian.PutUint32(f[100:], uint32(n))
	return f
}

// ogg returns an Ogg page with one packet.
func ogg(kind byte, packet string) []byte {
	h := make([]byte, 27)
	copy(h, "OggS")
	h[5] = kind
	n := len(packet)
	for ; n >= 255; n -= 255 {
		h = append(h, 255)
		h[26]++
	}
	h[26]++
	return append(append(h, byte(n)), packet...)
}

func tags(values ...string) string {
	b := binary.LittleEndian.AppendUint32([]byte("OpusTags\x00\x00\x00\x00"), uint32(len(values)))
	for _, v := range values {
		b = append(binary.LittleEndian.AppendUint32(b, uint32(len(v))), v...)
	}
	return string(b)
}

// testSink is an AudioSink that records titles and passes packets to a function.
type testSink struct {
	packet func(pkt []byte, now time.Time)
	titles []string
}

func (l *testSink) Packet(_ int, pkt []byte, now time.Time) { l.packet(pkt, now) }
func (l *testSink) Title(title string)                      { l.titles = append(l.titles, title) }

// readStream reads a stream to its end, and returns its RTP payloads, its titles and the final error.
func readStream(
	t *testing.T, h http.Header, sent []byte, state *ReconnectDeduplicator,
) (s *Reader, audio [][]byte, titles []string, err error) {
	t.Helper()
	s, err = Open(h, bytes.NewReader(sent))
	if err != nil {
		return nil, nil, nil, err
	}
	l := &testSink{packet: func(pkt []byte, _ time.Time) { audio = append(audio, bytes.Clone(rtp.Payload(pkt))) }}
	err = s.Run(t.Context(), state, l)
	return s, audio, l.titles, err
}

// A stream may start mid-frame, and contain ID3 tags and VBR headers. Only the audio frames and the ICY titles come
// out.
func TestMP3(t *testing.T) {
	info := mp3(0)
	copy(info[36:], "Xing")
	audio := slices.Concat([]byte("the end of a frame \xff\xfb\x90"), mp3(1), mp3(2), []byte("TAG"), make([]byte, 125),
		[]byte("ID3\x04\x00\x00\x00\x00\x00\x05\xff\xfb\x90\xc4-"), info, mp3(3), mp3(4), []byte("noise"), mp3(5),
		mp3(6), mp3(7), []byte("ID3\x04\x00\x00\x00\x00\x00\x00"))
	var sent []byte
	for i, metadata := range []string{
		"", "StreamTitle='Bj\xf6rk - It's Oh So Quiet';StreamUrl='http://example.com';", "",
	} {
		sent = append(append(sent, audio[1000*i:min(1000*(i+1), len(audio))]...), byte((len(metadata)+15)/16))
		sent = append(append(sent, metadata...), make([]byte, (16-len(metadata)%16)%16)...)
	}
	sent = append(sent, audio[3000:]...)
	h := http.Header{"Icy-Metaint": {"1000"}, "Icy-Name": {"Radio  One"}, "Icy-Br": {"128,128"}, "Icy-Genre": {"Pop"}}
	s, got, titles, err := readStream(t, h, sent, &ReconnectDeduplicator{})
	if !errors.Is(err, io.EOF) {
		t.Errorf("Run returned %v, want EOF", err)
	}
	for i, p := range got {
		if !bytes.Equal(p[4:], mp3(i+1)) {
			t.Errorf("packet %d has the wrong payload", i)
		}
	}
	if len(got) != 7 {
		t.Errorf("%d frames, want 7", len(got))
	}
	if want := []string{"", "Björk - It's Oh So Quiet"}; !slices.Equal(titles, want) {
		t.Errorf("titles %q, want %q", titles, want)
	}
	if a := s.About; a.Name() != "Radio One" || a.BitRate() != 128000 || a.Attribute("keywds") != "Pop" ||
		a.Media[0].Encoding != "MPA" {
		t.Errorf("unexpected SDP: %+v", a)
	}
}

func TestAAC(t *testing.T) {
	s, got, _, _ := readStream(t, http.Header{}, slices.Concat(adts(1), adts(2), adts(3)), &ReconnectDeduplicator{})
	if len(got) != 3 || !bytes.Equal(got[1], append([]byte{0, 16, 193 >> 5, 193 << 3 & 0xff}, adts(2)[7:]...)) {
		t.Errorf("%d packets, %x", len(got), got)
	}
	if m := s.About.Media[0]; m.Encoding != "MPEG4-GENERIC" || m.ClockRate != 48000 ||
		!strings.HasSuffix(m.Fmtp, "config=1190") {
		t.Errorf("%+v", m)
	}
	low := adts(4)
	low[2] = 0x58 // 22.05 kHz, which needs a new SDP
	if _, got, _, err := readStream(t, http.Header{}, slices.Concat(adts(1), adts(2), low, low),
		&ReconnectDeduplicator{}); !errors.Is(err, errFormatChanged) || len(got) != 2 {
		t.Errorf("after a rate change: %d packets, %v", len(got), err)
	}
}

// Chained Ogg streams yield their titles. Vorbis is refused with an error that names it.
func TestOpus(t *testing.T) {
	long := "\x78" + strings.Repeat("x", 600)
	sent := slices.Concat(ogg(2, "OpusHead"), ogg(0, tags("ARTIST=A", "title=B")), ogg(0, "\x78one"), ogg(0, long),
		ogg(2, "OpusHead"), ogg(0, tags("TITLE=C")), ogg(0, "\x78two"))
	s, got, titles, _ := readStream(t, http.Header{}, sent, &ReconnectDeduplicator{})
	if want := []string{"\x78one", long, "\x78two"}; fmt.Sprintf("%s", got) != fmt.Sprintf("%s", want) {
		t.Errorf("%q", got)
	}
	if want := []string{"A - B", "C"}; !slices.Equal(titles, want) {
		t.Errorf("titles %q, want %q", titles, want)
	}
	if s.About.Media[0].Encoding != "opus" {
		t.Errorf("%+v", s.About.Media[0])
	}
	if _, err := Open(http.Header{}, bytes.NewReader(ogg(2, "\x01vorbis"))); !errors.Is(err, ErrFormat) ||
		!strings.Contains(err.Error(), "vorbis") {
		t.Errorf("Vorbis: %v", err)
	}
	if _, err := Open(http.Header{}, bytes.NewReader(ogg(2, "OpusHead\x01\x06"))); !errors.Is(err, ErrFormat) ||
		!strings.Contains(err.Error(), "6 channels") {
		t.Errorf("5.1: %v", err)
	}
	surround := oggReader{in: bufio.NewReader(bytes.NewReader(slices.Concat(
		ogg(2, "OpusHead\x01\x03"+strings.Repeat("\x00", 8)+"\x01\x02\x01\x00\x02\x01"), ogg(0, "\xf8\x00\xf8"))))}
	if f, err := surround.next(); err != nil || f.format.opus != "\x02\x01\x00\x02\x01" {
		t.Errorf("three channels: %+v, %v", f, err)
	}
	if _, err := Open(http.Header{}, bytes.NewReader(make([]byte, 2*maxGarbageSize))); !errors.Is(err, ErrFormat) {
		t.Errorf("noise: %v", err)
	}
}

// A reconnect neither loses nor repeats a frame, as long as the server's burst covers the outage.
func TestResumeAfterReconnect(t *testing.T) {
	f := func(name string, lost time.Duration, from, to int, want ...int) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				state := &ReconnectDeduplicator{}
				var before []byte
				for i := range 100 {
					before = append(before, mp3(i)...)
				}
				readStream(t, http.Header{}, before, state)
				time.Sleep(lost)
				in, out := io.Pipe()
				go func() {
					for i := from; i < to; i++ {
						out.Write(mp3(i)) //nolint:errcheck // a failure shows as missing frames
					}
					time.Sleep(time.Second)
					out.Write(append(mp3(to), mp3(to+1)...)) //nolint:errcheck // a failure shows as missing frames
					out.Close()
				}()
				s, err := Open(http.Header{}, in)
				proxytest.Must(t, err)
				var got []int
				last := state.lastFrameAt
				//nolint:errcheck // it ends with EOF
				s.Run(context.Background(), state, &testSink{packet: func(pkt []byte, now time.Time) {
					if got = append(got, int(binary.BigEndian.Uint32(rtp.Payload(pkt)[104:]))); now.Before(last) {
						t.Errorf("frame %d came %v before the last one", got[len(got)-1], last.Sub(now))
					}
					last = now
				}})
				if got[0] != want[0] || got[len(got)-1] != to+1 || len(got) != to+2-want[0] {
					t.Errorf("got %d to %d in %d frames, want all from %d to %d", got[0], got[len(got)-1],
						len(got), want[0], to+1)
				}
			})
		})
	}
	f("burst covers the outage", 3*time.Second, 50, 215, 100)
	// 2 s of frames: the outage and the wait for the burst to end
	f("server restarted", time.Second, 1000, 1100, 1024)
}

func TestDecodeText(t *testing.T) {
	f := func(in, want string) {
		t.Helper()
		if got := decodeText([]byte(in)); got != want {
			t.Errorf("%q: %q, want %q", in, got, want)
		}
	}
	f("Björk", "Björk")
	f("Bj\xf6rk \x96 J\xf3ga", "Björk – Jóga")
	f("\xca\xe8\xed\xee - \xc3\xf0\xf3\xef\xef\xe0", "Кино - Группа")
}

func FuzzOpen(f *testing.F) {
	f.Add("7", append(mp3(1), mp3(2)...))
	f.Add("", append(adts(1), adts(2)...))
	f.Add("", slices.Concat(ogg(2, "OpusHead"), ogg(0, tags("TITLE=C")), ogg(0, "\x78two")))
	f.Fuzz(func(t *testing.T, interval string, sent []byte) {
		s, err := Open(http.Header{"Icy-Metaint": {interval}}, bytes.NewReader(sent))
		if err == nil {
			//nolint:errcheck // it ends with EOF
			s.Run(t.Context(), &ReconnectDeduplicator{}, &testSink{packet: func(pkt []byte, _ time.Time) {
				if len(rtp.Payload(pkt)) == 0 {
					t.Error("empty payload")
				}
			}})
		}
	})
}

// After a reconnect, the buffered burst has a bounded size, however fast it arrives.
func TestResumeBufferIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the clock stands still, so burstDuration never ends the burst
		state := &ReconnectDeduplicator{}
		readStream(t, http.Header{}, slices.Concat(mp3(1), mp3(2)), state)
		_, got, _, _ := readStream(t, http.Header{}, bytes.Repeat(mp3(3), maxBurstSize/len(mp3(3))), state)
		if len(got) == 0 {
			t.Error("the whole stream was buffered")
		}
	})
}

func TestTitleIsTruncated(t *testing.T) {
	sent := slices.Concat(ogg(2, "OpusHead"), ogg(0, tags("TITLE="+strings.Repeat("x", 50_000))), ogg(0, "\x78one"))
	if _, _, titles, _ := readStream(t, http.Header{}, sent, &ReconnectDeduplicator{}); len(titles[0]) != maxTitleSize {
		t.Errorf("the title has %d bytes, want %d", len(titles[0]), maxTitleSize)
	}
}
