package proxytest

import (
	"testing"

	"weir/proxy/format/sdp"
)

// SDP fragments, and complete descriptions built from them. Video is always track 0.
const (
	SDPHead = "v=0\r\no=- 1 1 IN IP4 127.0.0.1\r\ns=live\r\nt=0 0\r\na=control:*\r\n"
	SDPH264 = "m=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\na=fmtp:96 " +
		"packetization-mode=1\r\na=control:trackID=0\r\n"
	SDPH261        = "m=video 0 RTP/AVP 31\r\na=rtpmap:31 H261/90000\r\na=control:trackID=0\r\n"
	SDPOpus        = "m=audio 0 RTP/AVP 97\r\na=rtpmap:97 opus/48000/2\r\na=control:trackID=1\r\n"
	SDPMetadata    = "m=application 0 RTP/AVP 107\r\na=rtpmap:107 vnd.onvif.metadata/90000\r\na=control:trackID=2\r\n"
	SDPBackchannel = "m=audio 0 RTP/AVP 8\r\na=sendonly\r\na=control:trackID=9\r\n"

	SDPVideoAudio = SDPHead + SDPH264 + SDPOpus
	SDPAudioOnly  = SDPHead + SDPOpus
)

// ParseSDP parses an SDP, and fails the test if it is invalid.
func ParseSDP(t testing.TB, text string) *sdp.Session {
	t.Helper()
	s, err := sdp.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return s
}
