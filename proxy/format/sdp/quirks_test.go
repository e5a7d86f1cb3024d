package sdp

import (
	"strings"
	"testing"
)

// Malformed lines that cameras send do not prevent playback.
func TestParseToleratesCameraQuirks(t *testing.T) {
	const good = "v=0\r\no=- 1 1 IN IP4 127.0.0.1\r\ns=cam\r\nt=0 0\r\nm=video 0 RTP/AVP 96\r\na=rtpmap:96 " +
		"H264/90000\r\na=control:trackID=0\r\n"
	want := "video H264 96 90000/ 0 trackID=0\n"
	f := func(old, odd string) {
		t.Helper()
		if !strings.Contains(good, old) {
			t.Fatalf("%q is not there", old)
		}
		if got := formatMedia(parse(t, strings.Replace(good, old, odd, 1))); got != want {
			t.Errorf("%q for %q: %s", odd, old, got)
		}
	}
	f("o=- 1 1 IN IP4 127.0.0.1", "o=my cam P -1 IP IP4")
	f("t=0 0", "t=0")
	f("t=0 0", "c=IN\r\nb=AS:\r\nb=RT:4.5\r\nu=http://a b/%zz")
	f("t=0 0", "hello\r\n\r\n")
	f("a=rtpmap", " a=rtpmap")
	f("a=control:trackID=0\r\n", "a=control:trackID=0\r\n\x00")
	f("a=control:trackID=0\r\n", "a=control:trackID=0 \r")
	f("m=video", "m=image 0 RTP/AVP 101\r\na=control:trackID=7\r\nm=video")
	f("a=control:trackID=0\r\n", "a=control:trackID=0\r\nm=audio 0\r\nm=audio 0 RTP/AVP x\r\n")
	if got := formatMedia(parse(t, strings.ReplaceAll(good, "\r\n", "\r"))); got != want {
		t.Errorf("with the line ends of an old Mac: %s", got)
	}
}

// A sendonly audio track is a back channel only if another track is not sendonly.
func TestBackChannel(t *testing.T) {
	f := func(body, want string) {
		t.Helper()
		got := ""
		for _, m := range parse(t, body).Media {
			if got += m.Type[:1]; m.BackChannel {
				got += "!"
			}
		}
		if got != want {
			t.Errorf("%q: %s, want %s", body, got, want)
		}
	}
	const video, audio, only = "m=video 0 RTP/AVP 96\n", "m=audio 0 RTP/AVP 0\n", "a=sendonly\n"
	f(video+audio+only, "va!")
	f(video+only+audio+only, "va") // the server marks all its tracks sendonly
	f(video+only+audio, "va")
	f(audio+only, "a")
	f(audio+only+audio, "a!a")
}

// Retransmission formats do not count as media.
func TestCarriesMedia(t *testing.T) {
	m := parse(t,
		"m=video 0 RTP/AVP 96 97 98\na=rtpmap:96 H264/90000\na=rtpmap:97 rtx/90000\na=rtpmap:98 H264/90000\n").Media[0]
	for pt, want := range map[uint8]bool{96: true, 97: false, 98: true, 99: false} {
		if got := m.CarriesMedia(pt); got != want {
			t.Errorf("payload type %d: %v", pt, got)
		}
	}
}
