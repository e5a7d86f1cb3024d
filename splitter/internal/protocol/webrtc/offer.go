package webrtc

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	pionsdp "github.com/pion/sdp/v3"

	"weir/proxy/format/dtlssrtp"
	"weir/proxy/format/sdp"
)

// Limits of an offer. That of a browser has two sections and 6 to 10 KiB.
const (
	maxOfferSize = 64 << 10
	maxSections  = 16
)

// An offer is what Weir needs of a peer's SDP (RFC 8829 §5.2).
type offer struct {
	ice         iceCredentials
	fingerprint dtlssrtp.Fingerprint
	isPassive   bool // the peer can only be the DTLS server, as ffmpeg
	sections    []*section
}

// A section is one m= section of an offer, and what the answer makes of it.
type section struct {
	kind, protocol, mid string
	firstFormat         string       // as in the m= line, also of a data channel
	formats             []sdp.Format // in the peer's order
	sends, receives     bool         // the peer's direction
	twccID              uint8        // of that header extension, or 0
	feedback            []string     // the values of a=rtcp-fb
	ssrcs               []uint32     // the peer's
	hasReducedRTCP      bool

	chosen *sdp.Format // nil if the section is not used
	ssrc   uint32      // ours, if we send
}

// staticFormats are the payload types that need no a=rtpmap (RFC 3551 §6).
var staticFormats = map[string]string{"0": "PCMU/8000", "8": "PCMA/8000", "9": "G722/8000"}

// parseOffer parses an offer. Its errors are meant for the peer.
func parseOffer(body []byte) (*offer, error) {
	var d pionsdp.SessionDescription
	if err := d.Unmarshal(append(slices.Clip(body), '\n')); err != nil {
		return nil, fmt.Errorf("the offer is not valid SDP: %.100q", err.Error())
	}
	if n := len(d.MediaDescriptions); n == 0 || n > maxSections {
		return nil, fmt.Errorf("the offer must have 1 to %d media sections", maxSections)
	}
	transport := func(name string) string { // the first section carries the bundle
		value, ok := d.MediaDescriptions[0].Attribute(name)
		if !ok {
			value, _ = d.Attribute(name)
		}
		return strings.Clone(value) // or the session would keep the whole offer
	}
	o := &offer{
		ice:       iceCredentials{transport("ice-ufrag"), transport("ice-pwd")},
		isPassive: transport("setup") == "passive",
	}
	err := o.ice.validate()
	if err == nil {
		o.fingerprint, err = dtlssrtp.ParseFingerprint(transport("fingerprint"))
	}
	if err != nil {
		return nil, err
	}
	isBundle := func(a pionsdp.Attribute) bool { return a.Key == "group" && strings.HasPrefix(a.Value, "BUNDLE ") }
	if len(d.MediaDescriptions) > 1 && !slices.ContainsFunc(d.Attributes, isBundle) {
		return nil, errors.New("the offer must put its media sections in a=group:BUNDLE")
	}
	for _, m := range d.MediaDescriptions {
		s, err := parseSection(m)
		if err != nil {
			return nil, err
		}
		o.sections = append(o.sections, s)
	}
	return o, nil
}

var (
	// iceText is wider than RFC 8839 §5.4, because some clients use base64url.
	iceText = regexp.MustCompile(`^[\w+/=-]{4,256}$`)
	// token matches the values that the answer repeats.
	token = regexp.MustCompile(`^[!-~]{1,64}$`)
	// parameters matches an a=fmtp value that the answer may repeat.
	parameters = regexp.MustCompile(`^[ -~]{0,512}$`)
)

func (c iceCredentials) validate() error {
	if !iceText.MatchString(c.ufrag) || !iceText.MatchString(c.password) {
		return errors.New("a=ice-ufrag or a=ice-pwd is missing or invalid")
	}
	return nil
}

func parseSection(m *pionsdp.MediaDescription) (*section, error) {
	has := func(name string) bool { _, ok := m.Attribute(name); return ok }
	s := &section{kind: m.MediaName.Media, protocol: strings.Join(m.MediaName.Protos, "/")}
	s.mid, _ = m.Attribute("mid")
	if len(m.MediaName.Formats) == 0 || !token.MatchString(m.MediaName.Formats[0]) || !token.MatchString(s.mid) {
		return nil, errors.New("each media section needs a format and a=mid")
	}
	s.firstFormat = m.MediaName.Formats[0]
	isDisabled := m.MediaName.Port.Value == 0 && !has("bundle-only")
	if !isDisabled && !has("inactive") {
		s.sends, s.receives = !has("recvonly"), !has("sendonly")
	}
	s.hasReducedRTCP = has("rtcp-rsize")
	values := map[string]string{} // by attribute and payload type, such as "rtpmap96"
	for _, a := range m.Attributes {
		number, value, _ := strings.Cut(a.Value, " ")
		values[a.Key+number] = value
		switch n, err := strconv.ParseUint(number, 10, 32); {
		case a.Key == "rtcp-fb":
			s.feedback = append(s.feedback, a.Value)
		case err != nil:
		case a.Key == "ssrc":
			s.ssrcs = append(s.ssrcs, uint32(n))
		case a.Key == "extmap" && value == twccURI && n <= math.MaxUint8:
			s.twccID = uint8(n)
		}
	}
	for _, number := range m.MediaName.Formats[:min(len(m.MediaName.Formats), 128)] {
		rtpmap, ok := values["rtpmap"+number]
		if !ok {
			rtpmap = staticFormats[number]
		}
		if f, ok := parseFormat(number, rtpmap, values["fmtp"+number]); ok {
			s.formats = append(s.formats, f)
		}
	}
	return s, nil
}

func parseFormat(number, rtpmap, fmtp string) (f sdp.Format, ok bool) {
	payloadType, err := strconv.ParseUint(number, 10, 7)
	isRTCP := payloadType >= 64 && payloadType < 96 // with the marker bit (RFC 5761 §4)
	encoding, rest, _ := strings.Cut(rtpmap, "/")
	rate, channels, _ := strings.Cut(rest, "/")
	f = sdp.Format{PayloadType: int(payloadType), Encoding: encoding, Channels: channels, Fmtp: fmtp}
	f.ClockRate, _ = strconv.Atoi(rate)
	return f, err == nil && !isRTCP && token.MatchString(rtpmap) && parameters.MatchString(fmtp)
}

// parseFragment returns the ICE credentials in the body of a PATCH request (RFC 8840 §9). They are empty if it has
// only candidates, which a lite agent does not need. Some peers label those with their current ufrag alone.
func parseFragment(body string, current iceCredentials) (c iceCredentials, err error) {
	for line := range strings.Lines(body) {
		switch name, value, _ := strings.Cut(strings.TrimSpace(line), ":"); name {
		case "a=ice-ufrag":
			c.ufrag = strings.Clone(value)
		case "a=ice-pwd":
			c.password = strings.Clone(value)
		}
	}
	if c == (iceCredentials{ufrag: current.ufrag}) {
		return current, nil
	}
	if c != (iceCredentials{}) {
		err = c.validate()
	}
	return c, err
}
