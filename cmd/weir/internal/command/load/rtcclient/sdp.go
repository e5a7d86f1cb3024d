package rtcclient

import (
	"fmt"
	"net"
	"strings"

	"weir/proxy/format/dtlssrtp"
)

// The payload types of H.264 and Opus, which a publisher sends.
const (
	H264 = 96
	Opus = 97
)

// Encodings are the offered video formats, by payload type.
var Encodings = map[uint8]string{H264: "H264", 98: "H265", 99: "AV1", 100: "VP9", 101: "VP8"}

func (c *Client) offer(id *dtlssrtp.Identity) string {
	direction, setup := "recvonly", "actpass"
	if c.opt.Publish {
		direction = "sendonly"
	}
	if c.opt.Passive {
		setup = "passive"
	}
	common := fmt.Sprintf("c=IN IP4 0.0.0.0\na=ice-ufrag:%s\na=ice-pwd:%s\na=fingerprint:%s\na=setup:%s\na=%s\n"+
		"a=rtcp-mux\n", c.ufrag, c.password, id.Fingerprint, setup, direction)
	text := "v=0\no=- 0 0 IN IP4 0.0.0.0\ns=-\nt=0 0\na=group:BUNDLE 0 1\n" +
		"m=video 9 UDP/TLS/RTP/SAVPF 96 98 99 100 101\n" + common + "a=mid:0\n" +
		"a=fmtp:96 level-asymmetry-allowed=1;packetization-mode=1;profile-level-id=42e01f\n"
	for payloadType, name := range Encodings {
		text += fmt.Sprintf("a=rtpmap:%d %s/90000\na=rtcp-fb:%[1]d nack\na=rtcp-fb:%[1]d nack pli\n", payloadType, name)
	}
	text += "m=audio 9 UDP/TLS/RTP/SAVPF 97 0 8 9\n" + common + "a=mid:1\na=rtpmap:97 opus/48000/2\n"
	return strings.ReplaceAll(text, "\n", "\r\n")
}

// attribute returns the value of the first attribute of a name in an SDP.
func attribute(sdp, name string) string {
	_, rest, _ := strings.Cut(sdp, "\na="+name+":")
	value, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(value)
}

// candidate returns the address of the first candidate for a network in an SDP, or "".
func candidate(sdp, network string) string {
	for line := range strings.Lines(sdp) {
		if f := strings.Fields(line); len(f) > 5 && strings.HasPrefix(line, "a=candidate:") &&
			strings.EqualFold(f[2], network) {
			return net.JoinHostPort(f[4], f[5])
		}
	}
	return ""
}
