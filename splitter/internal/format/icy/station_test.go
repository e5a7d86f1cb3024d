package icy

import (
	"bufio"
	"maps"
	"net/http"
	"strings"
	"testing"

	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
)

// A station's headers survive the SDP that goes to another edge, except those of the connection and oversized ones.
func TestStationHeaders(t *testing.T) {
	desc, err := audioFormat{}.describe(http.Header{
		"Icy-Name": {"Caf\xe9 FM"}, "Ice-Genre": {"R&B"}, "Icy-Url": {"http://radio.example/?a=1"}, "Icy-Pub": {""},
		"Ice-Audio-Info": {"channels=2;bitrate=64"}, "Icy-Metaint": {"8192"}, "Set-Cookie": {"a=1"},
		"Icy-Description": {strings.Repeat("x", maxStationBytes)},
	})
	proxytest.Must(t, err)
	desc, err = sdp.Parse(desc.ForViewers())
	proxytest.Must(t, err)
	want := map[string]string{
		"icy-name": "Café FM", "icy-genre": "R&B", "icy-url": "http://radio.example/?a=1",
		"ice-audio-info": "channels=2;bitrate=64",
	}
	if got := StationHeaders(desc); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// An RTSP origin's SDP cannot set other headers.
func FuzzStationHeaders(f *testing.F) {
	f.Add("set-cookie=a&icy-metaint=1&icy-a%0d%0ab=1&icy-name=a%0d%0aSet-Cookie:+b%00")
	f.Fuzz(func(t *testing.T, attribute string) {
		desc, err := sdp.Parse([]byte("a=x-icy:" + attribute + "\r\nm=audio 0 RTP/AVP 14\r\n"))
		if err != nil {
			return
		}
		for name, value := range StationHeaders(desc) {
			if !strings.HasPrefix(name, "ic") || name == "icy-metaint" || strings.ContainsAny(name+value, "\r\n\x00") {
				t.Errorf("%q: %q", name, value)
			}
		}
	})
}

// A station's ADTS frames may hold several AAC frames, in a layout that needs a program_config_element.
func TestADTSWithSeveralBlocks(t *testing.T) {
	const header, block = "\xff\xf1\x4c\x00\x02\x7f\xfd", "\x21\x00\x00\x00\x00\x1c" // silence in stereo
	s, n := frameScanner{in: bufio.NewReader(strings.NewReader(strings.Repeat(header+block+block, 4)))}, 0
	for f, err := s.next(); err == nil; f, err = s.next() {
		if n++; string(f.data) != block || f.format.aac.Channels() != 2 {
			t.Errorf("frame %x in %+v", f.data, f.format)
		}
	}
	if n != 8 {
		t.Errorf("%d frames, want 8", n)
	}
}
