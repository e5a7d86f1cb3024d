package admission

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strings"

	"weir/proxy/sys/textfile"
)

// maxOfferSize is the longest body of a POST that is searched for an SDP offer. A browser's has about 10 KB.
const maxOfferSize = 256 << 10

// A postKind says what the body of a POST has.
type postKind uint8

// The values of postKind, from harmless to harmful.
const (
	plainPost      postKind = iota
	receivingOffer          // as for WHEP
	oversizedPost           // it may hide an offer
	sendingOffer
)

// classifyPost reads as much of a body as it needs, and leaves r.Body at its start. An offer comes as it is, or as a
// string in JSON, as for SRS and Janus. A long body that begins otherwise may be endless, and is not waited for.
func classifyPost(r *http.Request) (postKind, error) {
	var read bytes.Buffer
	body := r.Body
	in := bufio.NewReader(io.TeeReader(io.LimitReader(body, maxOfferSize+1), &read))
	defer func() { r.Body = replayedBody{io.MultiReader(&read, body), body} }()
	first, err := firstVisible(in)
	isSDP := strings.Contains(strings.ToLower(r.Header.Get("Content-Type")), "application/sdp")
	isShort := r.ContentLength >= 0 && r.ContentLength <= maxOfferSize
	if err == nil && (isSDP || isShort || strings.ContainsRune("v{[", rune(first))) {
		_, err = io.Copy(io.Discard, in)
	}
	switch {
	case err != nil && err != io.EOF:
		return plainPost, err
	case isSDP && (read.Len() > maxOfferSize || r.Header["Content-Encoding"] != nil):
		return sendingOffer, nil
	case read.Len() > maxOfferSize:
		return oversizedPost, nil
	}
	return classifyBody(read.Bytes()), nil
}

// classifyBody leaves it to the origin's answer to show whether an SDP is an offer at all, if it has a DTLS role and is
// quoted in JSON, as in a player's report.
func classifyBody(body []byte) (kind postKind) {
	for _, s := range sectionsIn(body) {
		if s.sends() && !(s.isQuoted && s.hasRole) {
			return sendingOffer
		}
		kind = receivingOffer
	}
	return kind
}

// isAnswerToEncoder reports whether a body has an SDP that only receives media.
func isAnswerToEncoder(body []byte) (receives bool) {
	for _, s := range sectionsIn(body) {
		if s.isMedia && strings.HasPrefix(s.direction, "send") {
			return false
		}
		receives = receives || (s.isMedia && s.direction == "recvonly")
	}
	return receives
}

type replayedBody struct {
	io.Reader
	io.Closer
}

func firstVisible(in *bufio.Reader) (byte, error) {
	for {
		if b, err := in.ReadByte(); err != nil || !strings.ContainsRune(" \t\r\n", rune(b)) {
			return b, err
		}
	}
}

// sectionsIn returns the media sections of the SDP in a body, or of those in its JSON strings.
func sectionsIn(body []byte) []mediaOffer {
	all := parseSections(string(body), false)
	tokens := json.NewDecoder(bytes.NewReader(textfile.Clean(body)))
	for token, err := tokens.Token(); err == nil; token, err = tokens.Token() {
		if s, ok := token.(string); ok {
			all = append(all, parseSections(s, true)...)
		}
	}
	return all
}

// A mediaOffer is what the attributes of an SDP's session or media section say.
type mediaOffer struct {
	direction string // sendrecv by default (RFC 8866 §6.7)
	hasTrack  bool
	isMedia   bool // audio or video
	isQuoted  bool // in JSON
	hasRole   bool // it is active or passive in DTLS, as an answer is (RFC 5763 §5)
}

// sends reports whether the offerer has media to send. Many players offer sendrecv without a track, for which a browser
// names the stream "-" (RFC 8830 §2). It does so for a track without a stream too, which only the answer shows.
func (o mediaOffer) sends() bool {
	return o.isMedia && (o.direction == "sendonly" || (o.direction == "sendrecv" && o.hasTrack))
}

// parseSections is as lenient as any origin, so that it misses no offer that one accepts.
func parseSections(text string, isQuoted bool) (sections []mediaOffer) {
	session := mediaOffer{direction: "sendrecv"}
	section := &session
	for line := range strings.FieldsFuncSeq(strings.ToLower(text), func(r rune) bool { return r == '\r' || r == '\n' }) {
		line = strings.TrimSpace(line)
		switch _, stream, hasStream := strings.Cut(line, "msid:"); {
		case strings.HasPrefix(line, "m="):
			isMedia := strings.HasPrefix(line, "m=audio") || strings.HasPrefix(line, "m=video")
			sections = append(sections, mediaOffer{direction: session.direction, isMedia: isMedia, isQuoted: isQuoted})
			section = &sections[len(sections)-1]
		case line == "a=sendonly", line == "a=sendrecv", line == "a=recvonly", line == "a=inactive":
			section.direction = line[len("a="):]
		case line == "a=setup:active", line == "a=setup:passive":
			section.hasRole = true
		case hasStream && !strings.HasPrefix(stream, "- ") && stream != "-":
			section.hasTrack = true
		}
	}
	return sections
}
