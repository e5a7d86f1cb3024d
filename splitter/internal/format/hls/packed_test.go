package hls

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/muxtest"
)

// An mp3Source provides numbered MP3 frames of 1152 samples at 48 kHz, one per packet.
type mp3Source struct {
	sent, all int
	packet    []byte
}

const mp3FrameTicks = 2160 // at 90 kHz

func mp3Frame(n int) []byte {
	f := make([]byte, 384)
	copy(f, "\xff\xfb\x94\xc4")
	binary.BigEndian.PutUint32(f[100:], uint32(n))
	return f
}

func (s *mp3Source) Packet() ([]byte, int) {
	if s.sent == s.all {
		return nil, 0
	}
	s.packet = append([]byte{0x80, 14}, make([]byte, 14)...)
	binary.BigEndian.PutUint32(s.packet[4:], uint32(s.sent*mp3FrameTicks))
	s.packet = append(s.packet, mp3Frame(s.sent)...)
	s.sent++
	return s.packet, 0
}

func (*mp3Source) Align(ts uint32, _, _ int) uint32 { return ts }
func (*mp3Source) Date(ts uint32, _ int) time.Time {
	return time.Unix(0, 0).Add(time.Duration(ts) * time.Second / 90000)
}

// MP3 is served as packed audio without parts. Each segment has an ID3 timestamp, and every frame appears exactly once.
func TestPackedMP3(t *testing.T) {
	t.Parallel()
	attrs, err := sdp.Parse([]byte("v=0\r\nm=audio 0 RTP/AVP 14\r\na=rtpmap:14 MPA/90000\r\n"))
	proxytest.Must(t, err)
	from := &mp3Source{all: 500}
	made, err := muxtest.NewMP4(from, attrs.Media)
	proxytest.Must(t, err)
	f := made.Newest()
	for made.Work(1000) {
	}
	m := New(Options{Date: made.Date})
	for f = f.After(); f != nil; f = f.After() {
		m.Add(f)
	}
	index, err := m.Index(t.Context(), LowLatencyPlaylist)
	proxytest.Must(t, err)
	if got := attribute(string(index.Pieces[0]), "CODECS"); got != "mp4a.40.34" {
		t.Errorf("codecs %s, want those of MP3 in HLS", got)
	}
	list := get(t, m, LowLatencyPlaylist)
	if strings.Contains(list, "EXT-X-MAP") || strings.Contains(list, "PART") || list != get(t, m, StandardPlaylist) {
		t.Errorf("want segments alone:\n%s", list)
	}
	next, times := 0, []uint64(nil)
	for line := range strings.Lines(list) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, "#") {
			continue
		}
		if !IsPackedAudio(line) {
			t.Errorf("%s is not known as a segment", line)
		}
		tag, frames := []byte(get(t, m, line))[:73], []byte(get(t, m, line))[73:]
		if !bytes.HasPrefix(tag, []byte("ID3\x04\x00\x00\x00\x00\x00\x3fPRIV")) {
			t.Fatalf("%s begins with %q", line, tag)
		}
		times = append(times, binary.BigEndian.Uint64(tag[65:])-uint64(next*mp3FrameTicks))
		for ; len(frames) > 0; next++ {
			if !bytes.HasPrefix(frames, mp3Frame(next)) {
				t.Fatalf("%s does not continue with frame %d", line, next)
			}
			frames = frames[384:]
		}
	}
	for _, at := range times {
		if off := int64(at - times[0]); next < 300 || off > 1 || off < -1 {
			t.Errorf("%d frames, in segments that are off by %v ticks", next, times)
			break
		}
	}
}
