package webrtc

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	pionsdp "github.com/pion/sdp/v3"

	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
)

var browserOffer = `v=0
o=- 1 2 IN IP4 127.0.0.1
s=-
t=0 0
a=group:BUNDLE a v d
a=fingerprint:sha-256 ` + strings.Repeat("AB:", 31) + `AB
m=audio 9 UDP/TLS/RTP/SAVPF 111 0
a=ice-ufrag:abcd
a=ice-pwd:0123456789012345678901
a=setup:actpass
a=mid:a
a=rtpmap:111 opus/48000/2
m=video 0 UDP/TLS/RTP/SAVPF 96 100 102 104
a=bundle-only
a=mid:v
a=extmap:3 ` + twccURI + `
a=rtpmap:96 VP8/90000
a=rtpmap:100 H264/90000
a=fmtp:100 packetization-mode=0;profile-level-id=42e01f
a=rtpmap:102 H264/90000
a=rtcp-fb:102 transport-cc
a=fmtp:102 packetization-mode=1;profile-level-id=42e01f
a=rtpmap:104 H264/90000
a=fmtp:104 packetization-mode=1;profile-level-id=4d001f
m=application 9 UDP/DTLS/SCTP webrtc-datachannel
a=mid:d
`

var ourTransport = transport{
	ice: iceCredentials{"ours", "secret"}, fingerprint: "sha-256 00",
	candidates: []candidate{{netip.MustParseAddr("2001:db8::1"), 8189, 8190}},
}

func TestCodecChoice(t *testing.T) {
	for _, c := range []struct {
		kind   string
		format sdp.Format
		want   int
	}{
		{"video", sdp.Format{Encoding: "H264", ClockRate: 90000, Fmtp: "profile-level-id=4D4028"}, 104},
		{"video", sdp.Format{Encoding: "H264", ClockRate: 90000, Fmtp: "profile-level-id=640028"}, 102},
		{"video", sdp.Format{Encoding: "H265", ClockRate: 90000}, -1},
		{"audio", sdp.Format{Encoding: "PCMU", ClockRate: 8000}, 0},
		{"audio", sdp.Format{Encoding: "PCMU", ClockRate: 16000}, -1},
		{"audio", sdp.Format{Encoding: "OPUS", ClockRate: 48000, Channels: "2"}, 111},
	} {
		got, o := -1, must(parseOffer([]byte(browserOffer)))
		if s, err := o.acceptTrack(sdp.Media{Type: c.kind, Format: c.format}); err == nil {
			got = s.chosen.PayloadType
		}
		if got != c.want {
			t.Errorf("%+v: payload type %d, want %d", c.format, got, c.want)
		}
	}
}

func TestAnswer(t *testing.T) {
	o := must(parseOffer([]byte(browserOffer)))
	o.acceptPublished("video")
	answer := strings.ReplaceAll(o.answer(ourTransport), "\r\n", "|")
	for _, want := range []string{
		"|a=ice-lite|a=group:BUNDLE a v|", "|a=setup:passive|",
		"|m=audio 9 UDP/TLS/RTP/SAVPF 111|c=IN IP4 0.0.0.0|a=mid:a|a=inactive|", // it carries the bundle
		"|m=video 9 UDP/TLS/RTP/SAVPF 102|c=IN IP4 0.0.0.0|a=mid:v|a=recvonly|", // H.264 before VP8
		"|a=rtcp-fb:102 transport-cc|a=extmap:3 " + twccURI + "|",
		"|m=application 0 ", " 2001:db8::1 8189 typ host|", " 2001:db8::1 8190 typ host tcptype passive|",
	} {
		if !strings.Contains(answer, want) {
			t.Errorf("the answer lacks %s:\n%s", want, answer)
		}
	}
}

// pionCodecs returns the encodings of an answer's formats as pion looks them up, and fails if it would refuse one.
func pionCodecs(t *testing.T, answer string) (names []string) {
	t.Helper()
	var d pionsdp.SessionDescription
	proxytest.Must(t, d.UnmarshalString(answer))
	for _, m := range d.MediaDescriptions {
		if m.MediaName.Media == "application" {
			continue
		}
		alone := pionsdp.SessionDescription{MediaDescriptions: []*pionsdp.MediaDescription{m}}
		for _, format := range m.MediaName.Formats {
			c, err := alone.GetCodecForPayloadType(uint8(must(strconv.Atoi(format))))
			if err != nil {
				t.Errorf("payload type %s: %v\n%s", format, err, answer)
			}
			names = append(names, c.Name)
		}
	}
	return names
}

// offerOf returns an offer with a=group:LS first, as libdatachannel may write it. Each section's lines are separated
// by "|".
func offerOf(sections ...string) *offer {
	text, _, _ := strings.Cut(strings.Replace(browserOffer, "a=group", "a=group:LS 0 1\na=group", 1), "m=")
	text += "a=ice-ufrag:abcd\na=ice-pwd:0123456789012345678901\n"
	for i, s := range sections {
		text += fmt.Sprintf("%s\na=mid:%d\n", strings.ReplaceAll(s, "|", "\n"), i)
	}
	return must(parseOffer([]byte(text)))
}

const (
	h264Section = "m=video 9 UDP/TLS/RTP/SAVPF 96|a=rtpmap:96 H264/90000"
	opusSection = "m=audio 9 UDP/TLS/RTP/SAVPF 111 0|a=rtpmap:111 opus/48000/2"
)

var h264Track = sdp.Media{Type: "video", Format: sdp.Format{Encoding: "H264", ClockRate: 90000}}

func TestPionParsesUnusedSections(t *testing.T) {
	for _, sections := range [][]string{
		{h264Section, opusSection}, {opusSection, h264Section}, {h264Section, opusSection + "|a=inactive"},
		{h264Section, strings.Replace(opusSection, " 9 ", " 0 ", 1)},
	} {
		o := offerOf(sections...)
		must(o.acceptTrack(h264Track))
		if got := pionCodecs(t, o.answer(ourTransport)); !slices.Contains(got, "opus") || len(got) != 2 {
			t.Errorf("%q: the answer has %q", sections, got)
		}
	}
}

// libdatachannel is the stack of OBS. It offers audio first, and has its ICE credentials at the session level.
func TestOffersOfLibdatachannel(t *testing.T) {
	viewer := must(parseOffer(must(os.ReadFile("testdata/libdatachannel-whep.sdp"))))
	must(viewer.acceptTrack(h264Track))
	sender := must(parseOffer(must(os.ReadFile("testdata/libdatachannel-whip.sdp"))))
	proxytest.Must(t, new(publisher).acceptTracks(sender))
	for _, o := range []*offer{viewer, sender} {
		answer := o.answer(ourTransport)
		if got := fmt.Sprint(pionCodecs(t, answer), o.omittedTracks()); got != "[opus H264] []" {
			t.Errorf("the formats and warnings are %s:\n%s", got, answer)
		}
	}
}

func TestAnswerAddsNoFeedback(t *testing.T) {
	for offered, want := range map[string]string{
		"":                                      "",
		"|a=rtcp-fb:97 nack|a=rtcp-fb:96 other": "",
		"|a=rtcp-fb:96 nack pli|a=rtcp-rsize":   "a=rtcp-fb:96 nack pli|a=rtcp-rsize",
		"|a=rtcp-fb:* nack|a=rtcp-fb:96 goog-remb": "a=rtcp-fb:96 goog-remb|a=rtcp-fb:96 nack",
	} {
		o := offerOf(h264Section + offered)
		o.acceptPublished("video")
		lines := regexp.MustCompile(`a=rtcp-(fb|rsize)[^\r]*`).FindAllString(o.answer(ourTransport), -1)
		if got := strings.Join(lines, "|"); got != want {
			t.Errorf("for %q, the answer has %q, want %q", offered, got, want)
		}
	}
}

func TestPacketizationModes(t *testing.T) {
	const mode0, mode1 = "|a=fmtp:96 packetization-mode=0", "|a=rtpmap:97 H264/90000|a=fmtp:97 packetization-mode=1"
	for _, c := range []struct{ section, viewer, publisher string }{
		{h264Section, "96", "96 packetization-mode=1"},
		{h264Section + mode0, "only with packetization-mode=0", "96 packetization-mode=0"},
		{strings.Replace(h264Section, " 96", " 96 97", 1) + mode1, "97", "97 packetization-mode=1"},
	} {
		s, err := offerOf(c.section).acceptTrack(h264Track)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(s.chosen.PayloadType)
		}
		if !strings.Contains(got, c.viewer) {
			t.Errorf("%s: a viewer gets %s, want %s", c.section, got, c.viewer)
		}
		var p publisher
		proxytest.Must(t, p.acceptTracks(offerOf(c.section)))
		if m := p.description.Media[0]; fmt.Sprint(m.PayloadType, " ", m.Fmtp) != c.publisher {
			t.Errorf("%s: a publisher sends %+v, want %s", c.section, m.Format, c.publisher)
		}
	}
}

func TestOmittedTracksAreNamed(t *testing.T) {
	o := offerOf("m=video 9 UDP/TLS/RTP/SAVPF 26|a=rtpmap:26 JPEG/90000", opusSection, opusSection,
		h264Section+"|a=recvonly", "m=application 9 UDP/DTLS/SCTP webrtc-datachannel")
	proxytest.Must(t, new(publisher).acceptTracks(o))
	got := o.omittedTracks()
	if len(got) != 2 || !strings.Contains(got[0], "video in section 0") || !strings.Contains(got[1], "section 2") {
		t.Errorf("warnings: %q", got)
	}
}

func TestOnePayloadTypeForBothTracks(t *testing.T) {
	const opus = "m=audio 9 UDP/TLS/RTP/SAVPF 96|a=rtpmap:96 opus/48000/2"
	var p publisher
	proxytest.Must(t, p.acceptTracks(offerOf(h264Section+"|a=ssrc:6 cname:a", opus+"|a=ssrc:7 cname:a")))
	if pkt := rtpPacket(0, 0, false); p.tracks[0].accepts(pkt) || !p.tracks[1].accepts(pkt) {
		t.Error("a packet with the SSRC of the audio is not taken for audio")
	}
	for _, ssrc := range []string{"", "|a=ssrc:7 cname:a"} {
		err := new(publisher).acceptTracks(offerOf(h264Section+ssrc, opus+"|a=ssrc:7 cname:a"))
		if !errors.Is(err, errSharedPayloadType) {
			t.Errorf("with %q: %v", ssrc, err)
		}
	}
}

func TestTrickledCandidateNeedsNoPassword(t *testing.T) {
	if got, err := parseFragment("a=ice-ufrag:peer\r\na=candidate:1", peerCredentials); got != peerCredentials {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := parseFragment("a=ice-ufrag:next\r\n", peerCredentials); err == nil {
		t.Error("an ICE restart needs no password")
	}
}

func TestBadOffers(t *testing.T) {
	for _, c := range [][3]string{
		{"v=0", "hello", "not valid SDP"},
		{"a=fingerprint:sha-256", "a=fingerprint:md5", "a=fingerprint"},
		{"a=fingerprint:sha-256 AB:", "a=fingerprint:sha-256 ", "a=fingerprint"},
		{"a=ice-pwd", "a=other", "a=ice-pwd"},
		{"a=mid:v", "a=other", "a=mid"},
		{"a=group:BUNDLE", "a=group:LS", "BUNDLE"},
		{"a=mid:d\n", strings.Repeat("m=audio 9 RTP/AVP 0\n", maxSections), "1 to 16"},
	} {
		_, err := parseOffer([]byte(strings.Replace(browserOffer, c[0], c[1], 1)))
		if err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("with %.30q: %v, want an error about %s", c[1], err, c[2])
		}
	}
}

func FuzzOffer(f *testing.F) {
	f.Add([]byte(browserOffer))
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := parseFragment(string(b), peerCredentials); err == nil && len(c.ufrag) > 256 {
			t.Error("a long ufrag was accepted")
		}
		if o, err := parseOffer(b); err == nil {
			o.acceptPublished("video")
			o.acceptPublished("audio")
			var d pionsdp.SessionDescription
			if answer := o.answer(ourTransport); d.UnmarshalString(answer) != nil ||
				len(d.MediaDescriptions) != len(o.sections) {
				t.Errorf("invalid answer:\n%s", answer)
			}
		}
	})
}

func FuzzTCPFrames(f *testing.F) {
	f.Add([]byte{0, 1, 7, 0, 0, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		l, r, buf := &tcpLink{}, io.Reader(bytes.NewReader(b)), make([]byte, maxDatagram)
		for pkt, err := readFrame(r, buf); err == nil; pkt, err = readFrame(r, buf) {
			l.write(pkt)
		}
		if len(b) < maxTCPQueue && !bytes.HasPrefix(b, l.queue) {
			t.Errorf("read %x from %x", l.queue, b)
		}
	})
}

func TestOptions(t *testing.T) {
	o, err := ParseOptions("192.0.2.1, [2001:db8::1]:443 2001:db8::2 edge-1.example.com:3478",
		"stun:stun.example.com turn:ann:p%22w@192.0.2.9:3478?transport=tcp")
	want := `<turn:192.0.2.9:3478?transport=tcp>; rel="ice-server"; username="ann"; credential="p\"w"; ` +
		`credential-type="password"`
	if err != nil || len(o.addresses) != 4 || o.addresses[1] != (publicAddress{"2001:db8::1", 443}) ||
		o.iceServers[1].link(time.Time{}) != want {
		t.Errorf("got %+v, %v", o, err)
	}
	for _, bad := range [][2]string{
		{"0.0.0.0"}, {":8189"}, {"192.0.2.1:0"}, {"192.0.2.300"}, {"http://example.com"}, {"239.1.1.1"},
		{"", "example.com"}, {"", "turn:example.com"}, {"", "turn:ann:secret@a/b"}, {"", "turn:ann:secret%0a@host"},
		{"", "turn:ann:secret:2@a/b"},
	} {
		if _, err := ParseOptions(bad[0], bad[1]); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

func TestTURNCredentialsExpire(t *testing.T) {
	link := must(parseICEServer("turns:AUTH_SECRET:north%2Fwind@turn.example.com")).link(time.Unix(1e9, 0))
	m := regexp.MustCompile(`username="(1000086400:\w+)"; credential="(.*?)"`).FindStringSubmatch(link)
	if m == nil || strings.Contains(link, "wind") {
		t.Fatalf("got %s, want a user that expires in a day, and no secret", link)
	}
	mac := hmac.New(sha1.New, []byte("north/wind"))
	io.WriteString(mac, m[1])
	if want := base64.StdEncoding.EncodeToString(mac.Sum(nil)); m[2] != want {
		t.Errorf("the password is %s, want %s", m[2], want)
	}
}
