package rtsp

import (
	"fmt"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// gstreamerSDP lists audio first, and has the encoder's address and attributes of its own.
const gstreamerSDP = "v=0\r\no=- 1 1 IN IP4 192.0.2.7\r\ns=s3cret\r\nc=IN IP4 192.0.2.7\r\nt=0 0\r\n" +
	"a=range:npt=0-60\r\nm=audio 0 RTP/AVP 8\r\na=control:stream=1\r\na=ssrc:1 cname:s3cret\r\n" +
	"m=video 0 RTP/AVP 96\r\na=sendonly\r\na=rtpmap:96 H264/90000\r\na=control:stream=10\r\n"

func TestAnnouncementKeepsOnlyTheFormats(t *testing.T) {
	tracks, err := parseAnnouncement([]byte(gstreamerSDP))
	proxytest.Must(t, err)
	s, err := describeTracks(tracks)
	proxytest.Must(t, err)
	text := string(s.ForViewers())
	if s.IsVOD() || s.Media[0].Encoding != "H264" || s.Media[1].Encoding != "PCMA" ||
		strings.Contains(text, "s3cret") || strings.Contains(text, "192.0.2.7") {
		t.Errorf("viewers get:\n%s", text)
	}
	for url, want := range map[string]*recordTrack{
		"rtsp://e/x/stream=10":         tracks[0],
		"rtsp://e/x/stream=1?token=a":  tracks[1],
		"rtsp://e/x?token=a/stream=10": tracks[0],
		"rtsp://e/x/substream=1":       nil,
		"rtsp://e/x":                   nil,
	} {
		if got := findTrack(tracks, url); got != want {
			t.Errorf("%s: track %v, want %v", url, got, want)
		}
	}
}

// A flaw that does not keep a source from playing does not refuse a publisher either.
func TestAnnouncementTolerance(t *testing.T) {
	const aac = "m=audio 0 RTP/AVP 98\r\na=rtpmap:98 MPEG4-GENERIC/48000\r\n"
	for text, want := range map[string]int{
		gstreamerSDP + "m=application 0 RTP/AVP 98\r\n": 3,
		gstreamerSDP + aac: 3,
		gstreamerSDP + aac + "a=fmtp:98 mode=AAC-hbr;config=0988\r\n":      3,
		gstreamerSDP + "a=fmtp:96 sprop-parameter-sets=AAAA,AAAA\r\n":      2,
		strings.Replace(gstreamerSDP, "c=IN IP4 192.0.2.7", "c=IN ", 1):    2,
		strings.Replace(gstreamerSDP, "a=ssrc", "a=sendonly\r\na=ssrc", 1): 2,
	} {
		tracks, err := parseAnnouncement([]byte(text))
		proxytest.Must(t, err)
		s, err := describeTracks(tracks)
		proxytest.Must(t, err)
		if len(s.Media) != want || s.Media[0].Encoding != "H264" || !s.Media[1].IsPlayable() {
			t.Errorf("%q becomes %q", text, s.ForViewers())
		}
	}
}

func TestInvalidAnnouncements(t *testing.T) {
	many := proxytest.SDPHead
	for i := range 33 {
		many += fmt.Sprintf("m=audio 0 RTP/AVP 8\r\na=control:%d\r\n", i)
	}
	for text, want := range map[string]string{
		"s3cret":          "not a valid SDP",
		proxytest.SDPHead: "no media",
		many:              "over 32 media",
		gstreamerSDP + strings.Repeat("a=x\r\n", 1<<14):           "more than 65536 bytes",
		proxytest.SDPHead + proxytest.SDPH264 + proxytest.SDPH264: "no control URL of its own",
		proxytest.SDPHead + "m=audio 0 RTP/SAVP 8\r\n":            "SRTP",
	} {
		_, err := parseAnnouncement([]byte(text))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%.200q: %v, want %q", text, err, want)
		}
	}
}

func FuzzParseAnnouncement(f *testing.F) {
	f.Add(gstreamerSDP, "rtsp://e/x/stream=1")
	f.Add(proxytest.SDPVideoAudio+proxytest.SDPMetadata, "rtsp://e/x?a/trackID=2")
	f.Fuzz(func(t *testing.T, text, url string) {
		tracks, err := parseAnnouncement([]byte(text))
		if err != nil {
			return
		}
		if found := findTrack(tracks, url); found != nil {
			tracks = []*recordTrack{found}
		}
		if s, err := describeTracks(tracks); err == nil {
			if got := proxytest.ParseSDP(t, string(s.ForViewers())); len(got.Media) != len(tracks) {
				t.Errorf("viewers get %d of %d tracks", len(got.Media), len(tracks))
			}
		}
	})
}
