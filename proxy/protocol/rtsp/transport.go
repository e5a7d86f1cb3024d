package rtsp

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
)

// maxOffers is the maximum number of transports in a Transport header.
const maxOffers = 16

// errOffer reports a missing transport, or a supported one with invalid parameters.
var errOffer = errors.New("invalid Transport header")

// NoPair is the value of Transport.Ports and Transport.Channels if the parameter is absent.
var NoPair = [2]int{-1, -1}

// A Transport is one transport specification of a Transport header (RFC 2326 §12.39).
type Transport struct {
	Profile     string // protocol and profile as written, such as "RTP/AVP"
	Lower       string // lower transport as written: "/UDP", "/TCP" or ""
	TCP         bool
	Multicast   bool
	Publishes   bool            // the mode is not PLAY
	Garbled     bool            // the ports or channels are invalid
	Ports       [2]int          // client_port, for RTP and RTCP
	Channels    [2]int          // interleaved channels, for RTP and RTCP
	Destination string          // empty if absent
	Group       *MulticastGroup // set once multicast has been chosen
	Kept        []string        // parameters that a relay forwards unchanged: mode, ssrc and unknown ones
}

// hopByHopParams are the Transport parameters that apply to one hop only. The last two are from RFC 7826.
var hopByHopParams = []string{"unicast", "multicast", "destination", "source", "interleaved", "client_port",
	"server_port", "port", "ttl", "layers", "dest_addr", "src_addr"}

// ParseTransports parses a Transport header into its specifications, in order of preference. It skips those with an
// invalid protocol.
func ParseTransports(header string) (all []Transport) {
	for text := range SplitQuoted(header, ',') {
		all = append(all, Transport{Ports: NoPair, Channels: NoPair})
		if last := len(all) - 1; !all[last].parse(text) {
			all = all[:last]
		}
	}
	return all
}

// parse parses one transport specification into t, and reports whether its protocol is valid.
func (t *Transport) parse(text string) bool {
	spec, parameters, _ := strings.Cut(text, ";") // the protocol contains no quotes
	if !t.parseSpec(strings.Trim(spec, " \t")) {
		return false
	}
	ports, channels := true, true
	for p := range SplitQuoted(parameters, ';') {
		name, v, _ := strings.Cut(p, "=")
		name, v = strings.ToLower(strings.TrimSpace(name)), strings.Trim(v, " \t\"")
		switch name {
		case "multicast":
			t.Multicast = true
		case "destination":
			t.Destination = v
		case "mode":
			t.Publishes = !strings.Contains(strings.ToUpper(v), "PLAY")
		case "client_port":
			t.Ports, ports = parsePair(v, 1, 65535)
		case "interleaved":
			t.Channels, channels = parsePair(v, 0, 255)
			channels = channels && t.Channels[0] != t.Channels[1]
		}
		if p != "" && !slices.Contains(hopByHopParams, name) && isUnambiguous(p) {
			t.Kept = append(t.Kept, p)
		}
	}
	// Some servers send ports of 0 along with interleaved channels, so only the pair that the transport uses must be
	// valid.
	t.Garbled = t.TCP && !channels || !t.TCP && !ports
	return true
}

// isUnambiguous reports whether every parser would read p as a single parameter of a Transport header, regardless of
// how it handles quotes.
func isUnambiguous(p string) bool {
	return !strings.ContainsAny(p, ";,") && strings.Count(p, `"`)%2 == 0
}

// parseSpec parses a transport protocol such as "RTP/AVP/TCP".
func (t *Transport) parseSpec(s string) bool {
	p := strings.Split(s, "/")
	if len(p) < 2 || len(p) > 3 || slices.Contains(p, "") || strings.ContainsAny(s, " \t\"=") {
		return false
	}
	t.Profile = p[0] + "/" + p[1]
	t.Lower = s[len(t.Profile):]
	t.TCP = strings.EqualFold(t.Lower, "/TCP")
	return t.TCP || t.Lower == "" || strings.EqualFold(t.Lower, "/UDP")
}

// parsePair parses a port or channel range such as "4-5". A single "4" means the same.
func parsePair(s string, least, most int) ([2]int, bool) {
	first, second, two := strings.Cut(s, "-")
	a, err := strconv.ParseUint(strings.TrimSpace(first), 10, 16)
	b := a + 1
	if two && err == nil {
		b, err = strconv.ParseUint(strings.TrimSpace(second), 10, 16)
	}
	if err != nil || int(min(a, b)) < least || int(max(a, b)) > most {
		return NoPair, false
	}
	return [2]int{int(a), int(b)}, true
}

// SplitQuoted yields the trimmed parts of s between separators. It ignores separators inside quotes, and an
// unterminated quote extends to the end of s.
func SplitQuoted(s string, sep byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		start, quoted := 0, false
		for i := 0; i < len(s); i++ {
			switch {
			case quoted && s[i] == '\\':
				i++
			case s[i] == '"':
				quoted = !quoted
			case s[i] == sep && !quoted:
				if !yield(strings.Trim(s[start:i], " \t")) {
					return
				}
				start = i + 1
			}
		}
		yield(strings.Trim(s[start:], " \t"))
	}
}

// String formats a chosen transport as a Transport header, in a form that all players accept.
func (t Transport) String() string {
	if t.Group != nil {
		return fmt.Sprintf("RTP/AVP;multicast;destination=%s;source=%s;port=%d-%d;ttl=%d", t.Group.Addr,
			t.Group.Source, t.Ports[0], t.Ports[1], t.Group.TTL)
	}
	if t.TCP {
		return fmt.Sprintf("RTP/AVP/TCP;unicast;interleaved=%d-%d", t.Channels[0], t.Channels[1])
	}
	return fmt.Sprintf("RTP/AVP;unicast;client_port=%d-%d", t.Ports[0], t.Ports[1])
}

// A transportPolicy lists the transports that a SETUP may choose.
type transportPolicy struct {
	udp, tcp, multicast bool
	used                []int // RTP channels of the session's other tracks
}

// choose returns the first acceptable transport in a Transport header. It fails with 461 if none is supported, and with
// 400 if the supported ones are invalid.
func (p transportPolicy) choose(header string) (*Transport, error) {
	n := 0
	for text := range SplitQuoted(header, ',') {
		if text != "" {
			n++
		}
	}
	if n == 0 || n > maxOffers {
		return nil, &proxy.Refusal{Reason: proxy.BadRequest, Err: errOffer}
	}
	refusal := &proxy.Refusal{Reason: proxy.BadTransport}
	all := ParseTransports(header)
	for i := range all {
		t := &all[i]
		if t.Publishes || !strings.EqualFold(t.Profile, "RTP/AVP") || !p.allows(t) {
			continue
		}
		if p.assignNumbers(t) {
			return t, nil
		}
		refusal = &proxy.Refusal{Reason: proxy.BadRequest, Err: errOffer}
	}
	return nil, refusal
}

// allows reports whether the policy permits t's lower transport and delivery.
func (p transportPolicy) allows(t *Transport) bool {
	switch {
	case t.Multicast:
		return p.multicast && !t.TCP
	case t.TCP:
		return p.tcp
	}
	return p.udp
}

// assignNumbers validates the ports or channels of t. If the client named no channels, it picks free ones.
func (p transportPolicy) assignNumbers(t *Transport) bool {
	switch {
	case t.Multicast: // the server chooses the group and its ports
		return true
	case t.Garbled:
		return false
	case !t.TCP:
		return min(t.Ports[0], t.Ports[1]) >= 1024 && t.Ports[0] != t.Ports[1]
	case t.Channels == NoPair:
		first := 0
		for p.isChannelUsed(first) {
			first += 2
		}
		t.Channels = [2]int{first, first + 1}
	}
	return t.Channels[1] == t.Channels[0]+1 && t.Channels[1] <= 255 && !p.isChannelUsed(t.Channels[0])
}

// isChannelUsed reports whether another track uses channel ch or ch+1.
func (p transportPolicy) isChannelUsed(ch int) bool {
	return slices.ContainsFunc(p.used, func(used int) bool { return used-ch <= 1 && ch-used <= 1 })
}
