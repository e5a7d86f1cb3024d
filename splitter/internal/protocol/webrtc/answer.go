package webrtc

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// cname groups the tracks of a viewer for synchronization, in the answer and in sender reports.
const cname = "weir"

// A candidate is an address at which peers reach the WebRTC port.
type candidate struct {
	addr             netip.Addr
	udpPort, tcpPort int
}

// A transport is our side of ICE and DTLS.
type transport struct {
	ice         iceCredentials
	fingerprint string
	candidates  []candidate // the best first
}

type sdpWriter struct{ strings.Builder }

func (w *sdpWriter) line(format string, args ...any) { fmt.Fprintf(w, format+"\r\n", args...) }

// answer returns the SDP that accepts the chosen formats (RFC 8829 §5.3). A viewer gets no header extensions and no
// RTX, so a packet is retransmitted as it was.
func (o *offer) answer(t transport) string {
	var w sdpWriter
	w.line("v=0\r\no=- %d 1 IN IP4 0.0.0.0\r\ns=-\r\nt=0 0", rand.Int64())
	var bundle []string
	for i, s := range o.sections {
		if i == 0 || s.chosen != nil {
			bundle = append(bundle, s.mid)
		}
	}
	w.line("a=ice-lite\r\na=group:BUNDLE %s", strings.Join(bundle, " "))
	setup := "passive" // as the DTLS server, we choose the cipher
	if o.isPassive {
		setup = "active"
	}
	for i, s := range o.sections {
		if i > 0 && s.chosen == nil { // the first section cannot be rejected, since it carries the bundle
			w.media(s, 0)
			continue
		}
		w.media(s, 9)
		w.line("a=rtcp-mux\r\na=setup:%s\r\na=fingerprint:%s", setup, t.fingerprint)
		if s.hasReducedRTCP {
			w.line("a=rtcp-rsize")
		}
		w.credentials(t.ice)
		if i == 0 {
			w.candidates(t.candidates)
		}
	}
	return w.String()
}

// media describes a section. An unused one needs a valid format too, because pion looks up every payload type.
func (w *sdpWriter) media(s *section, port int) {
	f, format := s.chosen, s.firstFormat
	if f == nil && len(s.formats) > 0 {
		f = &s.formats[0]
	}
	if f != nil {
		format = strconv.Itoa(f.PayloadType)
	}
	w.line("m=%s %d %s %s\r\nc=IN IP4 0.0.0.0\r\na=mid:%s", s.kind, port, s.protocol, format, s.mid)
	switch {
	case s.chosen == nil:
		w.line("a=inactive")
	case s.ssrc != 0:
		w.line("a=sendonly\r\na=msid:%s %s\r\na=ssrc:%d cname:%[1]s", cname, s.kind, s.ssrc)
	default:
		w.line("a=recvonly")
		w.feedback(s, format, "goog-remb")
		if s.twccID != 0 {
			w.feedback(s, format, "transport-cc")
			w.line("a=extmap:%d %s", s.twccID, twccURI)
		}
	}
	if f == nil {
		return
	}
	w.line("a=rtpmap:%s %s", format, rtpmap(f))
	if f.Fmtp != "" {
		w.line("a=fmtp:%s %s", format, f.Fmtp)
	}
	if s.kind == "video" {
		w.feedback(s, format, "nack", "nack pli")
	}
}

// feedback accepts those kinds of RTCP feedback that the offer has (RFC 4585 §4.2).
func (w *sdpWriter) feedback(s *section, format string, kinds ...string) {
	for _, kind := range kinds {
		if slices.Contains(s.feedback, format+" "+kind) || slices.Contains(s.feedback, "* "+kind) {
			w.line("a=rtcp-fb:%s %s", format, kind)
		}
	}
}

func (w *sdpWriter) credentials(c iceCredentials) {
	w.line("a=ice-ufrag:%s\r\na=ice-pwd:%s", c.ufrag, c.password)
}

// candidates lists all UDP candidates first, because ffmpeg takes the first one. The priorities are those of host
// candidates (RFC 8445 §5.1.2.1), with a lower type preference for TCP (RFC 6544 §4.2).
func (w *sdpWriter) candidates(all []candidate) {
	priority := func(kind, i int) int { return kind<<24 | (0xffff-i)<<8 | 0xff }
	for i, c := range all {
		w.line("a=candidate:u%d 1 udp %d %s %d typ host", i, priority(126, i), c.addr, c.udpPort)
	}
	for i, c := range all {
		w.line("a=candidate:t%d 1 tcp %d %s %d typ host tcptype passive", i, priority(90, i), c.addr, c.tcpPort)
	}
	w.line("a=end-of-candidates")
}

// bundle returns the lines that identify the section which carries the transport.
func (o *offer) bundle() string {
	s := o.sections[0]
	return fmt.Sprintf("m=%s 9 %s %s\r\na=mid:%s", s.kind, s.protocol, s.firstFormat, s.mid)
}

// restartAnswer returns the response to an ICE restart (RFC 9725 §4.3.3).
func restartAnswer(bundle string, t transport) string {
	var w sdpWriter
	w.line("a=ice-lite\r\n%s", bundle)
	w.credentials(t.ice)
	w.candidates(t.candidates)
	return w.String()
}
